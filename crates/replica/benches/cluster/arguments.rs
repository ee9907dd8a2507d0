//! The command line's options.

use std::str::FromStr;

use crate::Failure;

/// The word after `name`, if the option is given.
pub(crate) fn text(name: &str) -> Option<String> {
    let mut words = std::env::args();
    words.find(|word| word == name).and_then(|_| words.next())
}

pub(crate) fn number<T: FromStr>(name: &str, default: T) -> Result<T, Failure> {
    let parse =
        |word: String| word.parse().map_err(|_| format!("{name} needs a number, not {word:?}").into());
    text(name).map_or(Ok(default), parse)
}
