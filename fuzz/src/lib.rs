//! Starts each fuzz target from its committed seeds.
//!
//! `cargo fuzz run TARGET` reads `fuzz/corpus/TARGET`, and adds its own inputs there. The seeds are
//! kept with the tests that replay them, so a target copies them into its corpus when it starts.

use std::path::Path;
use std::{fs, io};

/// Defines a fuzz target. `seeds` is a directory, relative to the repository's root. `body` takes
/// the input, and panics if it finds a bug.
#[macro_export]
macro_rules! seeded_target {
    (seeds: $seeds:literal, body: $body:expr $(,)?) => {
        libfuzzer_sys::fuzz_target!(
            // libFuzzer runs this before it reads the corpus.
            init: $crate::seed_corpus(env!("CARGO_BIN_NAME"), $seeds),
            |input: &[u8]| {
                $body(input);
            }
        );
    };
}

/// Copies the seeds into the target's corpus. A failure is only reported, because the binary must
/// also run where the repository is absent or read-only.
pub fn seed_corpus(target: &str, seeds: &str) {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let corpus = package.join("corpus").join(target);
    if let Err(error) = copy_changed_files(&package.join("..").join(seeds), &corpus) {
        eprintln!("WARNING: cannot copy the seeds in {seeds} to {}: {error}", corpus.display());
    }
}

fn copy_changed_files(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let seed = fs::read(entry.path())?;
        let copy = to.join(entry.file_name());
        // With `--jobs`, other processes are reading the corpus, and must not see a truncated file.
        if fs::read(&copy).ok().as_ref() != Some(&seed) {
            fs::write(copy, seed)?;
        }
    }
    Ok(())
}
