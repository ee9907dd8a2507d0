//! Colours and progress bars. They are used only on a terminal, and respect `NO_COLOR` and `TERM`.

use anstream::{AutoStream, ColorChoice};
use anstyle::{AnsiColor, Style};
use indicatif::ProgressBar;

use crate::progress;

fn has_colours() -> bool {
    AutoStream::choice(&std::io::stdout()) != ColorChoice::Never
}

fn styled(text: &str, style: Style) -> String {
    if has_colours() { format!("{style}{text}{style:#}") } else { text.to_owned() }
}

/// Renders clap's help text.
pub(crate) fn of_help(help: &clap::Error) -> String {
    let text = help.render();
    if has_colours() { text.ansi().to_string() } else { text.to_string() }
}

/// Styles text as a heading: bold.
pub(crate) fn heading(text: &str) -> String {
    styled(text, Style::new().bold())
}

/// Styles text as a problem: red.
pub(crate) fn wrong(text: &str) -> String {
    in_colour(text, AnsiColor::Red)
}

/// Text for standard output, in this colour if colours are enabled.
pub(crate) fn in_colour(text: &str, colour: AnsiColor) -> String {
    styled(text, colour.on_default())
}

/// A progress bar of `steps` steps. See [`progress`] for when it is shown.
pub(crate) fn bar(steps: u64, what: &'static str) -> ProgressBar {
    let bar = progress::track(what, "{msg} {wide_bar} {percent} %");
    bar.set_length(steps);
    bar
}

/// A progress bar in bytes, whose length the caller sets.
pub(crate) fn byte_bar(what: &'static str) -> ProgressBar {
    progress::track(what, "{msg} {wide_bar} {percent} % {bytes} of {total_bytes}")
}
