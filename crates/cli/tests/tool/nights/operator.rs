//! The operator, who does what the CLI says and nothing else.

use serde_json::Value;

use super::world::{NODE, World};
use crate::tool_support::{seawall, text};

/// The commands of one night, with their output.
#[derive(Debug, Default)]
pub struct Session {
    pub transcript: String,
    /// The plan that was applied, as text and as JSON. `None` if the log needed no repair.
    pub plan: Option<(String, Value)>,
    /// The command that the repair has printed for its undo.
    pub undo: Vec<String>,
    /// Whether the CLI has said that no segment is left to repair.
    pub is_all_lost: bool,
}

fn words(command: &str) -> Vec<String> {
    command.split(' ').skip(1).map(str::to_owned).collect()
}

impl Session {
    pub fn run(&mut self, args: &[String]) -> (i32, String) {
        let output = seawall(&args.iter().map(String::as_str).collect::<Vec<_>>());
        let said = text(&output);
        self.transcript += &format!("$ seawall {}\n{said}{}\n", args.join(" "), output.status);
        (output.status.code().unwrap(), said)
    }

    pub fn verify(&mut self, world: &World) -> (i32, String) {
        let mut args = vec!["verify".to_owned(), world.dir().display().to_string()];
        if world.setup.is_encrypted {
            args.extend(["--key-file".to_owned(), world.path("keys").display().to_string()]);
        }
        self.run(&args)
    }

    /// A standby without segments and superblock looks like one that is not mounted. Only the
    /// operator knows that it is.
    pub fn give_up_empty_standby(&mut self, world: &World) -> Result<(), String> {
        let mut command = vec!["repair".to_owned(), world.dir().display().to_string()];
        if world.setup.is_encrypted {
            command.extend(["--key-file".to_owned(), world.path("keys").display().to_string()]);
        }
        if !world.setup.has_standby || !self.run(&command).1.contains("with --give-up-standby") {
            return Ok(());
        }
        if world.files().keys().any(|name| name.starts_with("standby/") && name.ends_with(".seg")) {
            return Err("the CLI offers to give up a standby that has segments".to_owned());
        }
        command.extend(["--give-up-standby", "--yes", "--accept-loss"].map(str::to_owned));
        match self.run(&command).0 {
            0 | 1 => Ok(()),
            status => Err(format!("giving up the standby exits with {status}")),
        }
    }

    /// Returns why the night is a dead end, if it is one.
    pub fn repair(&mut self, world: &World) -> Result<(), String> {
        let (status, said) = self.verify(world);
        if status == 0 {
            return Ok(());
        }
        let advice = said.rfind("seawall repair ").map(|at| said[at..].split(['`', '\n']).next().unwrap());
        let mut command = match advice {
            Some(advice) => words(advice),
            None if status == 3 => return Ok(()),
            None => return Err("verify names no repair".to_owned()),
        };
        let mut said = self.run(&command).1;
        for _ in 0..2 {
            let before = command.len();
            add_what_is_asked_for(&mut command, &said, world);
            if command.len() > before {
                said = self.run(&command).1;
            }
        }
        if said.contains("no segment identifies the log") {
            self.is_all_lost = true;
            return Ok(());
        }
        let flags = match said.lines().last() {
            Some(line) if line.contains("--yes --accept-loss") => &["--yes", "--accept-loss"][..],
            Some(line) if line.contains("add --yes") => &["--yes"],
            _ => return Err("the plan says nothing to do".to_owned()),
        };
        let json = seawall(&command.iter().map(String::as_str).chain(["--json"]).collect::<Vec<_>>());
        command.extend(flags.iter().map(|flag| (*flag).to_owned()));
        let (status, said) = self.run(&command);
        if status != 0 {
            return Err(format!("the repair exits with {status}"));
        }
        self.undo = words(said.lines().find(|line| line.contains("--undo --yes")).unwrap().trim());
        self.plan = Some((said, serde_json::from_slice(&json.stdout).unwrap()));
        Ok(())
    }
}

fn add_what_is_asked_for(command: &mut Vec<String>, said: &str, world: &World) {
    let mut add = |flag: &str, is_possible: bool, value: String| {
        if is_possible && said.contains(flag) && !command.contains(&value) {
            command.extend([flag.to_owned(), value]);
        }
    };
    let path = |name| world.path(name).display().to_string();
    add("--standby", world.setup.has_standby, path("standby"));
    add("--owner", true, NODE.to_string());
    add("--from", world.setup.has_peer, path("peer"));
    add("--from", world.setup.has_backup, path("backup"));
}
