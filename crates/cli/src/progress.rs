//! The progress line on standard error, for every command that takes more than a second.
//!
//! One thread draws the line, and only on a terminal. It shows the command's current bar, or else a
//! spinner, and the elapsed time. A command's bars only count and never draw, so the line can be
//! erased before any output.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle, WeakProgressBar};

/// The line appears once the command has printed nothing to the terminal for this long.
const DELAY: Duration = Duration::from_secs(1);

const REDRAW: Duration = Duration::from_millis(100);

struct Display {
    began: Instant,
    quiet_since: Instant,
    task: Option<Task>,
    /// `None` while the line is not on the terminal.
    line: Option<ProgressBar>,
}

/// A command's most recent bar.
struct Task {
    bar: WeakProgressBar,
    template: &'static str,
}

/// `None` if no progress is shown.
static DISPLAY: Mutex<Option<Display>> = Mutex::new(None);

fn display() -> MutexGuard<'static, Option<Display>> {
    DISPLAY.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Display {
    fn draw(&mut self) {
        if self.quiet_since.elapsed() < DELAY {
            return;
        }
        let line =
            self.line.get_or_insert_with(|| ProgressBar::no_length().with_elapsed(self.began.elapsed()));
        let task = self.task.as_ref().and_then(|task| Some((task.bar.upgrade()?, task.template)));
        let task = task.filter(|(bar, _)| !bar.is_finished());
        let template = task.as_ref().map_or("working", |(_, template)| *template);
        if let Ok(style) =
            ProgressStyle::with_template(&format!("{{spinner}} {{elapsed_precise}} {template}"))
        {
            line.set_style(style);
        }
        if let Some((bar, _)) = task {
            line.update(|state| {
                state.set_len(bar.length().unwrap_or(0));
                state.set_pos(bar.position());
            });
            line.set_message(bar.message());
        }
        line.tick();
    }

    fn erase(&mut self) {
        if let Some(line) = self.line.take() {
            line.finish_and_clear();
        }
    }
}

/// Shows progress from now on, if standard error is a terminal.
pub(crate) fn start() {
    if ProgressDrawTarget::stderr().is_hidden() {
        return;
    }
    let now = Instant::now();
    *display() = Some(Display { began: now, quiet_since: now, task: None, line: None });
    let redraw = || {
        loop {
            std::thread::sleep(REDRAW);
            match display().as_mut() {
                Some(display) => display.draw(),
                None => return,
            }
        }
    };
    // The thread is never joined. If it cannot start, the command runs without progress.
    drop(std::thread::Builder::new().spawn(redraw));
}

/// Erases the line for good.
pub(crate) fn stop() {
    if let Some(mut display) = display().take() {
        display.erase();
    }
}

/// A bar that replaces the spinner until it is finished or dropped. `template` is indicatif's.
pub(crate) fn track(label: &'static str, template: &'static str) -> ProgressBar {
    let bar = ProgressBar::hidden().with_message(label);
    if let Some(display) = display().as_mut() {
        display.task = Some(Task { bar: bar.downgrade(), template });
    }
    bar
}

/// How a write affects the line.
#[derive(Clone, Copy)]
pub(crate) enum Write {
    /// Text on the terminal, which shows progress by itself. The line is erased, and returns late.
    Terminal,
    /// A little text to a pipe or a file, which may reach the terminal. The line is erased.
    Redirected,
    /// A full buffer to a pipe or a file. The line stays, because it would only flicker.
    Bulk,
}

/// Runs `write`, during which nothing is drawn: it may be blocked by a pager on the same terminal.
pub(crate) fn suspend<T>(kind: Write, write: impl FnOnce() -> T) -> T {
    let mut guard = display();
    let Some(display) = guard.as_mut() else { return write() };
    if !matches!(kind, Write::Bulk) {
        display.erase();
    }
    let result = write();
    if matches!(kind, Write::Terminal) {
        display.quiet_since = Instant::now();
    }
    result
}
