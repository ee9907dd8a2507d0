//! Runs the commands of a page of the manual, and compares their output with the page.
//!
//! A command is a line that begins with `$ `, and the lines after it are its output. `...` stands
//! for any text within a line, or alone for any number of lines. Every absolute path in a command
//! is taken to be below the test's directory.

// Only the tests with hosts use all of it.
#![cfg_attr(not(all(feature = "cluster", unix)), allow(dead_code))]

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use crate::tool_support::text;

const OMITTED: &str = "...";

struct Step {
    command: String,
    output: Vec<String>,
}

/// The commands of a page that have not run yet. Dropping it fails the test if any is left.
pub struct Page {
    steps: VecDeque<Step>,
    root: PathBuf,
    /// The value of `SEAWALL_ENDPOINTS`.
    pub endpoints: String,
}

impl Page {
    /// Reads a page by its path from `docs`. With `#` and a heading after the path, it reads only
    /// that section, including its subsections.
    pub fn read(name: &str, root: &Path) -> Page {
        let (file, heading) = name.split_once('#').unwrap_or((name, ""));
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs").join(file);
        let text = std::fs::read_to_string(path).unwrap();
        let mut page = text.as_str();
        if !heading.is_empty() {
            let section = text.split("\n## ").find(|section| section.lines().next() == Some(heading));
            page = section.expect("the page lacks the heading");
        }
        let mut steps = VecDeque::<Step>::new();
        for block in page.split("```").skip(1).step_by(2) {
            let mut indent = None;
            for line in block.trim_end().lines() {
                if let Some(command) = line.trim_start().strip_prefix("$ ") {
                    indent = line.find('$');
                    steps.push_back(Step { command: command.to_owned(), output: Vec::new() });
                } else if let Some(indent) = indent {
                    let line = line.get(indent..).unwrap_or_default();
                    steps.back_mut().unwrap().output.push(line.to_owned());
                }
            }
        }
        Page { steps, root: root.to_owned(), endpoints: String::new() }
    }

    /// Where a path of the page is in this test. Its parent exists.
    pub fn path(&self, path: &str) -> PathBuf {
        let path = self.root.join(path.trim_start_matches('/'));
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        path
    }

    pub fn substitute(&mut self, old: &str, new: &str) {
        for step in &mut self.steps {
            step.command = step.command.replace(old, new);
        }
    }

    /// Runs the next command, which must exit with `status`.
    #[track_caller]
    pub fn run(&mut self, status: i32) {
        self.run_within(status, Duration::ZERO);
    }

    /// Repeats the next command until it behaves as on the page. This is for a cluster's status,
    /// in which an election can hide a problem for a moment.
    #[track_caller]
    pub fn poll(&mut self, status: i32) {
        self.run_within(status, Duration::from_mins(1));
    }

    #[track_caller]
    fn run_within(&mut self, status: i32, limit: Duration) {
        let step = self.steps.pop_front().expect("the page has no more commands");
        let expected: Vec<&str> = step.output.iter().map(String::as_str).collect();
        let begun = Instant::now();
        loop {
            let (code, output) = self.execute(&step.command);
            let report = format!("$ {}\n{output}exit status: {code:?}", step.command);
            if code == Some(status) && lines_match(&expected, &output.lines().collect::<Vec<_>>()) {
                println!("{report}");
                return;
            }
            assert!(begun.elapsed() < limit, "{report}\nexpected {status}, and:\n{}", expected.join("\n"));
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// The exit status and the output of a command line, with the paths as on the page.
    fn execute(&self, line: &str) -> (Option<i32>, String) {
        let mut code = Some(0);
        let mut printed = String::new();
        for command in line.split(" && ") {
            let words = split_words(command);
            let program = if words[0] == "seawall" { env!("CARGO_BIN_EXE_seawall") } else { words[0] };
            let mut process = Command::new(program);
            for word in &words[1..] {
                process.arg(if word.starts_with('/') { self.path(word) } else { PathBuf::from(word) });
            }
            let output = process.env("SEAWALL_ENDPOINTS", &self.endpoints).output().unwrap();
            printed += &text(&output);
            code = output.status.code();
            if code != Some(0) {
                break;
            }
        }
        (code, printed.replace(self.root.to_str().unwrap(), "").replace('\\', "/"))
    }
}

impl Drop for Page {
    fn drop(&mut self) {
        if let Some(step) = self.steps.front() {
            assert!(std::thread::panicking(), "the test has not run: {}", step.command);
        }
    }
}

/// Splits at the spaces that are outside double quotes.
fn split_words(command: &str) -> Vec<&str> {
    let mut words = Vec::new();
    for (number, part) in command.split('"').enumerate() {
        if number % 2 == 1 {
            words.push(part);
        } else {
            words.extend(part.split_whitespace());
        }
    }
    words
}

fn lines_match(expected: &[&str], actual: &[&str]) -> bool {
    match expected {
        [] => actual.is_empty(),
        [OMITTED, rest @ ..] => (0..=actual.len()).any(|skipped| lines_match(rest, &actual[skipped..])),
        [first, rest @ ..] => {
            actual.first().is_some_and(|line| line_matches(first, line)) && lines_match(rest, &actual[1..])
        }
    }
}

fn line_matches(expected: &str, actual: &str) -> bool {
    let Some((start, rest)) = expected.split_once(OMITTED) else { return expected == actual };
    let Some(actual) = actual.strip_prefix(start) else { return false };
    (0..=actual.len()).filter_map(|skipped| actual.get(skipped..)).any(|end| line_matches(rest, end))
}
