//! The parts of messages that several commands print.

use std::path::Path;

use seawall::error::quoted;

/// The command line that shows the repair plan for the log in `dir`.
pub(crate) fn repair_command(dir: &Path) -> String {
    format!("seawall repair {}{}", quoted(dir), crate::keys::arguments())
}

/// Formats a list of ids, abbreviated after the first few.
pub(crate) fn list(what: &str, ids: &[u64]) -> String {
    const NAMED: usize = 4;
    let names: Vec<String> = ids.iter().take(NAMED).map(ToString::to_string).collect();
    let plural = if ids.len() == 1 { "" } else { "s" };
    match ids.len().saturating_sub(NAMED) {
        0 => format!("{what}{plural} {}", names.join(", ")),
        more => format!("{what}{plural} {} and {more} more", names.join(", ")),
    }
}
