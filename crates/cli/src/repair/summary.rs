//! Keeps the text of a plan short, even for a log with thousands of groups.

/// The most lines of one kind that are printed.
const PRINTED: usize = 20;

/// The first lines, and the number of the others. `what` names their kind, in the plural.
pub(super) fn summarized(lines: impl IntoIterator<Item = String>, what: &str) -> Vec<String> {
    let mut lines = lines.into_iter();
    let mut printed: Vec<String> = lines.by_ref().take(PRINTED).collect();
    let others = lines.count();
    if others > 0 {
        printed.push(format!("and {others} more {what}; --json lists all"));
    }
    printed
}
