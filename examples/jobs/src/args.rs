//! The command line.

use std::path::PathBuf;

const USAGE: &str = "usage: jobs ID [--first-start | --restart] [--tls DIRECTORY], with an ID from 1 to 9";

pub(crate) struct Args {
    pub(crate) id: u64,
    /// `None` if the operator did not say.
    pub(crate) is_first_start: Option<bool>,
    /// The directory with `ca.pem`, `member-ID.pem` and `member-ID.key`.
    pub(crate) tls: Option<PathBuf>,
}

impl Args {
    pub(crate) fn parse() -> Result<Args, &'static str> {
        let mut words = std::env::args().skip(1);
        let id =
            words.next().and_then(|id| id.parse().ok()).filter(|id| (1..=9).contains(id)).ok_or(USAGE)?;
        let mut args = Args { id, is_first_start: None, tls: None };
        while let Some(word) = words.next() {
            match word.as_str() {
                "--first-start" if args.is_first_start.is_none() => args.is_first_start = Some(true),
                "--restart" if args.is_first_start.is_none() => args.is_first_start = Some(false),
                "--tls" => args.tls = Some(words.next().ok_or(USAGE)?.into()),
                _ => return Err(USAGE),
            }
        }
        Ok(args)
    }
}
