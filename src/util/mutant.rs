//! The `mutant!` macro: hooks for mutation testing, which checks that the tests detect bugs.
//!
//! Most syncs can be suppressed from outside, by a test disk that drops them. A bug that can only
//! be injected in the code itself is written next to the correct code, as a mutant. **An ordinary
//! build compiles only the correct code.** A build with `--cfg mutation` runs the code after an
//! arrow if the environment variable `SEAWALL_MUTATION` is set to the name before that arrow.
//!
//! The first form *replaces* an expression. The correct code comes first, followed by one or more
//! mutants:
//!
//! ```text
//! let durable = mutant!(durable, DurableInBlock => Lsn::ZERO);
//! ```
//!
//! In an ordinary build this is `let durable = durable;`.
//!
//! The second form *adds* a wrong action, and has no correct code:
//!
//! ```text
//! mutant!(Name => publish_too_early());
//! ```
//!
//! In an ordinary build this expands to nothing, so skip such a line when you read the code.
//!
//! `cargo run -p seawall-checks --bin mutations` builds the tests with `--cfg mutation`, runs the
//! tests that should detect each mutant, and prints a table of the results.
//! `tests/checks/src/mutants.rs` lists all mutants.

/// Expands to the correct code, or to a mutant's code if that mutant is selected.
#[cfg(not(mutation))]
macro_rules! mutant {
    ($name:ident => $more:expr) => {};
    ($right:expr, $($name:ident => $wrong:expr),+) => {
        $right
    };
}

/// Expands to the correct code, or to a mutant's code if that mutant is selected.
#[cfg(mutation)]
macro_rules! mutant {
    ($name:ident => $more:expr) => {
        if crate::util::mutant::is_chosen(stringify!($name)) {
            $more
        }
    };
    ($right:expr, $($name:ident => $wrong:expr),+) => {
        $(if crate::util::mutant::is_chosen(stringify!($name)) { $wrong } else)+ { $right }
    };
}

pub(crate) use mutant;

/// Whether `SEAWALL_MUTATION` selects this mutant.
#[cfg(mutation)]
pub(crate) fn is_chosen(fault: &str) -> bool {
    chosen().is_some_and(|name| name == fault)
}

#[cfg(mutation)]
fn chosen() -> Option<&'static String> {
    static CHOSEN: std::sync::OnceLock<Option<String>> = std::sync::OnceLock::new();
    CHOSEN.get_or_init(|| std::env::var("SEAWALL_MUTATION").ok()).as_ref()
}

/// The bytes covered by the checksum of the header named `codec`. If `SEAWALL_MUTATION` is
/// `<codec>:<from>..<to>`, that byte range is zeroed, so the checksum does not cover it.
#[cfg(mutation)]
pub(crate) fn covered(codec: &str, bytes: &[u8]) -> Vec<u8> {
    let mut covered = bytes.to_vec();
    let range = chosen()
        .and_then(|name| name.strip_prefix(codec)?.strip_prefix(':')?.split_once(".."))
        .and_then(|(from, to)| Some(from.parse::<usize>().ok()?..to.parse::<usize>().ok()?));
    // The ranges are offsets as in the format diagrams, which include the four checksum bytes that
    // `bytes` omits.
    if let Some(field) = range.and_then(|r| covered.get_mut(r.start - 4..r.end - 4)) {
        field.fill(0);
    }
    covered
}
