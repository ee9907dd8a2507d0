//! Negative controls for the cluster simulator: each mutant disables one safeguard.
//!
//! The notation is that of the library's `mutant!`. An ordinary build compiles only the correct
//! code; with `--cfg mutation`, the environment variable `SEAWALL_MUTATION` selects a mutant.

/// Expands to the correct code.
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

#[cfg(mutation)]
pub(crate) fn is_chosen(name: &str) -> bool {
    static CHOSEN: std::sync::OnceLock<Option<String>> = std::sync::OnceLock::new();
    CHOSEN.get_or_init(|| std::env::var("SEAWALL_MUTATION").ok()).as_deref() == Some(name)
}
