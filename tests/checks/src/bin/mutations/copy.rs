//! The copy of the working tree that has the switches, and its builds.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use seawall_checks::mutants::suites::{MODEL_CHECKER, UNIT_TESTS};
use seawall_checks::mutants::{all_switches, switches};

use crate::Result;

/// The test programs of a build, by their names.
pub(crate) type Programs = BTreeMap<String, PathBuf>;

/// A copy of the working tree in which each mutant is a switch.
pub(crate) struct MutatedCopy {
    /// Holds the copy and its builds, which must not mix with those of the working tree.
    directory: PathBuf,
}

impl MutatedCopy {
    /// Brings the copy up to date. An unchanged file keeps its time, so Cargo does not rebuild it.
    pub(crate) fn update() -> Result<MutatedCopy> {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize()?;
        let target = std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root.join("target"), PathBuf::from);
        let copy = MutatedCopy { directory: std::path::absolute(target)?.join("mutants") };

        let all = all_switches();
        let mut wanted = BTreeSet::new();
        for file in files_of(&root)? {
            let mut content = fs::read(root.join(&file))?;
            if switches::changes(&file, &all) {
                content = switches::apply(&file, &String::from_utf8(content)?, &all)?.into_bytes();
            }
            let path = copy.tree().join(&file);
            if fs::read(&path).ok().as_ref() != Some(&content) {
                fs::create_dir_all(path.parent().ok_or("a file has no directory")?)?;
                fs::write(&path, content)?;
                fs::set_permissions(&path, fs::metadata(root.join(&file))?.permissions())?;
            }
            wanted.insert(path);
        }
        remove_others(&copy.tree(), &wanted)?;
        Ok(copy)
    }

    pub(crate) fn tree(&self) -> PathBuf {
        self.directory.join("tree")
    }

    /// Builds the test programs with these names.
    pub(crate) fn build(&self, names: &BTreeSet<&str>) -> Result<Programs> {
        let mut programs = Programs::new();
        let mut targets = Vec::new();
        for name in names {
            match *name {
                MODEL_CHECKER => programs.extend(self.build_model_checker()?),
                UNIT_TESTS => targets.push("--lib".to_owned()),
                name => targets.push(format!("--test={name}")),
            }
        }
        if !targets.is_empty() {
            // The same packages for any selection, so that all share one build of the library.
            let packages =
                ["seawall", "seawall-tests", "seawall-archive", "seawall-replica", "seawall-simulator"];
            let mut cargo = self.cargo("ordinary", "");
            cargo.args(packages.map(|name| format!("--package={name}"))).args(targets);
            if cfg!(unix) {
                // It optimizes the crates in which the searches spend their time.
                cargo.env("RUSTC_WRAPPER", self.tree().join(".ci/rustc"));
            }
            programs.extend(test_programs(&mut cargo)?);
        }
        Ok(programs)
    }

    fn build_model_checker(&self) -> Result<Programs> {
        let mut cargo = self.cargo("model-checker", "--cfg shuttle");
        cargo.args(["--config", "profile.test.package.seawall.opt-level=2"]);
        cargo.args(["--package", "seawall", "--no-default-features", "--lib"]);
        Ok(test_programs(&mut cargo)?.into_values().map(|path| (MODEL_CHECKER.to_owned(), path)).collect())
    }

    /// A command that builds tests of the copy. The switches leave unreachable code and unused
    /// values behind, so lints are off.
    fn cargo(&self, build: &str, flags: &str) -> Command {
        let mut cargo = Command::new(env!("CARGO"));
        cargo.current_dir(self.tree()).args(["test", "--no-run", "--message-format=json-render-diagnostics"]);
        cargo.env("CARGO_TARGET_DIR", self.directory.join(build));
        cargo.env("RUSTFLAGS", format!("--cap-lints=allow {flags}"));
        cargo
    }
}

/// The files of the working tree that git does not ignore, including those that are not added yet.
fn files_of(root: &Path) -> Result<Vec<String>> {
    let mut git = Command::new("git");
    let listing = git
        .current_dir(root)
        .args(["ls-files", "-z", "--cached", "--others", "--exclude-standard"])
        .output()?;
    if !listing.status.success() {
        return Err(format!("git cannot list the files of {}", root.display()).into());
    }
    let names = String::from_utf8(listing.stdout)?;
    Ok(names.split('\0').filter(|name| root.join(name).is_file()).map(str::to_owned).collect())
}

/// Removes the files below `directory` that are not `wanted`.
fn remove_others(directory: &Path, wanted: &BTreeSet<PathBuf>) -> Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            remove_others(&path, wanted)?;
        } else if !wanted.contains(&path) {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

/// Runs a build, and finds the test programs in its output.
fn test_programs(cargo: &mut Command) -> Result<Programs> {
    let output = cargo.output()?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into());
    }
    let mut programs = Programs::new();
    for line in String::from_utf8(output.stdout)?.lines() {
        let artifact: serde_json::Value = serde_json::from_str(line)?;
        let Some(path) = artifact["executable"].as_str() else { continue };
        let name = match (artifact["target"]["kind"][0].as_str(), artifact["target"]["name"].as_str()) {
            (Some("test"), Some(name)) => name,
            (Some("lib"), Some("seawall")) => UNIT_TESTS,
            _ => continue,
        };
        programs.insert(name.to_owned(), PathBuf::from(path));
    }
    Ok(programs)
}
