//! One line of an API list, and the rules for when a newer list is compatible with an older one.

use std::collections::BTreeSet;
use std::fmt;

/// The type cannot gain a variant or field, because applications can match or construct all of it.
pub const EXHAUSTIVE: &str = "exhaustive";
/// Implementations of the trait must define this item.
pub const REQUIRED: &str = "required";
pub const CONST: &str = "const";
pub const DEPRECATED: &str = "deprecated";

/// Written as `path: declaration #[tag] #[tag]`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Line {
    pub path: String,
    pub declaration: String,
    pub tags: BTreeSet<String>,
}

pub type List = BTreeSet<Line>;

impl Line {
    /// Whether code written for `old` compiles against this line.
    fn satisfies(&self, old: &Line) -> bool {
        let is_cfg = |tag: &str| tag.starts_with("cfg(");
        (&self.path, &self.declaration) == (&old.path, &old.declaration)
            && self.tags.difference(&old.tags).all(|added| added != REQUIRED && !is_cfg(added))
            && old
                .tags
                .difference(&self.tags)
                .all(|lost| lost == REQUIRED || lost == DEPRECATED || is_cfg(lost))
    }
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.path, self.declaration)?;
        self.tags.iter().try_for_each(|tag| write!(f, " #[{tag}]"))
    }
}

pub fn parse(text: &str) -> List {
    let parse_line = |line: &str| {
        let (path, rest) = line.split_once(": ").unwrap();
        let mut parts = rest.split(" #[");
        let declaration = parts.next().unwrap().to_owned();
        let tags = parts.map(|tag| tag.strip_suffix(']').unwrap().to_owned()).collect();
        Line { path: path.to_owned(), declaration, tags }
    };
    text.lines().filter(|line| !line.starts_with('#')).map(parse_line).collect()
}

/// The changes that can stop a program written for `old` from compiling against `new`.
pub fn breaking_changes(old: &List, new: &List) -> Vec<String> {
    let removed = old.difference(new).filter(|old| !new.iter().any(|new| new.satisfies(old)));
    let mut changes: Vec<String> = removed.map(|line| format!("removed or changed: {line}")).collect();
    for line in new.difference(old).filter(|new| !old.iter().any(|old| old.path == new.path)) {
        let parent = line.path.rsplit_once("::").map(|(parent, _)| parent);
        let Some(parent) =
            old.iter().find(|old| Some(old.path.as_str()) == parent && !old.declaration.starts_with("impl"))
        else {
            continue;
        };
        let is_member = line.declaration.starts_with("variant") || line.declaration.starts_with("field");
        if is_member && parent.tags.contains(EXHAUSTIVE) {
            changes.push(format!("added to an exhaustive type: {line}"));
        } else if line.tags.contains(REQUIRED) {
            changes.push(format!("added to a trait without a default: {line}"));
        }
    }
    changes
}
