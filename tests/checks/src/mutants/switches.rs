//! Turns the edits of the mutants into switches in a source file.

use std::cmp::Reverse;
use std::fmt;
use std::ops::Range;

use super::Switch;

/// The roots of the crates that have mutants.
const CRATE_ROOTS: [&str; 3] = ["src/lib.rs", "crates/archive/src/lib.rs", "crates/replica/src/lib.rs"];

/// The functions that the switches call. A checksum's mutant is named `structure:from..to`.
const SELECTION: &str = r#"
    fn selected() -> &'static str {
        static SELECTED: std::sync::OnceLock<String> = std::sync::OnceLock::new();
        SELECTED.get_or_init(|| std::env::var("SEAWALL_MUTATION").unwrap_or_default())
    }

    #[inline]
    pub(crate) fn is_selected(name: &str) -> bool {
        selected().strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with(':'))
    }
"#;

/// Only the library has this function. A field's offsets count the four bytes of the checksum,
/// which `covered` omits.
const CHECKSUM: &str = r#"
    pub(crate) fn crc32_without_field(covered: &[u8]) -> u32 {
        let (from, to) = selected().split_once(':').unwrap().1.split_once("..").unwrap();
        let mut covered = covered.to_vec();
        if let Some(field) = covered.get_mut(from.parse::<usize>().unwrap() - 4..to.parse::<usize>().unwrap() - 4) {
            field.fill(0);
        }
        crc32fast::hash(&covered)
    }
"#;

/// An edit whose text does not occur exactly once in its file.
#[derive(Debug)]
pub struct Mismatch {
    switch: Switch,
    occurrences: usize,
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Switch { name, edit } = self.switch;
        write!(
            f,
            "{} has `{}` {} times instead of once. Update the mutant {name} in tests/checks/src/mutants.",
            edit.file, edit.text, self.occurrences
        )
    }
}

impl std::error::Error for Mismatch {}

/// Whether [`apply`] changes this file.
pub fn changes(file: &str, switches: &[Switch]) -> bool {
    CRATE_ROOTS.contains(&file) || switches.iter().any(|switch| switch.edit.file == file)
}

/// The `source` of `file` with its switches. Each line keeps its number.
pub fn apply(file: &str, source: &str, switches: &[Switch]) -> Result<String, Mismatch> {
    let mut insertions = Vec::new();
    for switch in switches.iter().filter(|switch| switch.edit.file == file) {
        let span = locate(source, *switch)?;
        let wrong = format!("if crate::mutant::is_selected({:?}) {{ {} }}", switch.name, switch.edit.wrong);
        if span.is_empty() {
            insertions.push(Insertion { at: span.start, order: Order::Statement, text: format!("{wrong} ") });
        } else {
            let order = Order::Open(Reverse(span.end));
            insertions.push(Insertion { at: span.start, order, text: format!("({wrong} else {{ ") });
            insertions.push(Insertion { at: span.end, order: Order::Close, text: " })".to_owned() });
        }
    }
    insertions.sort();

    let mut switched = source.to_owned();
    for insertion in insertions.iter().rev() {
        switched.insert_str(insertion.at, &insertion.text);
    }
    if CRATE_ROOTS.contains(&file) {
        let checksum = if file == CRATE_ROOTS[0] { CHECKSUM } else { "" };
        switched.push_str(&format!("\nmod mutant {{{SELECTION}{checksum}}}\n"));
    }
    Ok(switched)
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Insertion {
    at: usize,
    order: Order,
    text: String,
}

/// The order of insertions at one offset, which lets switches nest.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Order {
    Close,
    Statement,
    /// The switch that ends later opens first.
    Open(Reverse<usize>),
}

/// The bytes of `source` that the switch replaces.
pub fn locate(source: &str, switch: Switch) -> Result<Range<usize>, Mismatch> {
    // The offset in `source` of each byte that is not white space.
    let offsets: Vec<usize> =
        (0..source.len()).filter(|at| !source.as_bytes()[*at].is_ascii_whitespace()).collect();
    let code = without_white_space(source);
    let text = without_white_space(switch.edit.text);
    let unmarked = text.replace(['«', '»'], "");
    let found: Vec<usize> = code.match_indices(&unmarked).map(|(at, _)| at).collect();
    let [at] = found[..] else { return Err(Mismatch { switch, occurrences: found.len() }) };

    let before = text.find('«').unwrap_or(0);
    let after = text.split_once('»').map_or(0, |(_, after)| after.len());
    let start = at + before;
    let end = at + unmarked.len() - after;
    if start == end {
        return Ok(offsets[start]..offsets[start]);
    }
    Ok(offsets[start]..offsets[end - 1] + 1)
}

fn without_white_space(text: &str) -> String {
    text.split_ascii_whitespace().collect()
}
