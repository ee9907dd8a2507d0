//! The command-line options of a node that configure its [`Host`](seawall_replica::Host).

use std::path::{Path, PathBuf};
use std::time::Duration;

use seawall::Options;
use seawall_replica::HostOptions;

use crate::Fallible;

/// The help text of these options.
pub const USAGE: &str = "\
further options of a node:
        --tls DIR               use mutual TLS, with ca.pem, member-N.pem and member-N.key in DIR (needs `--features tls`)
        --trust-network         listen without TLS on an address that is not loopback
        --max-pending-bytes N   refuse writes while this many bytes of them are unanswered
        --segment-size N        the size of the log's segments, in bytes
        --scrub-every N         look for corruption every N seconds, not every hour";

#[derive(Default)]
pub struct HostArgs {
    tls: Option<PathBuf>,
    trusts_network: bool,
    max_pending_bytes: Option<u64>,
    segment_size: Option<u64>,
    scrub_every: Option<u64>,
}

impl HostArgs {
    /// Takes these options out of a command line, and returns the remaining words too.
    pub fn extract(mut words: impl Iterator<Item = String>) -> Fallible<(HostArgs, Vec<String>)> {
        let mut args = HostArgs::default();
        let mut rest = Vec::new();
        while let Some(word) = words.next() {
            let mut value = || words.next().ok_or_else(|| format!("{word} needs a value\n{USAGE}"));
            match word.as_str() {
                "--tls" => args.tls = Some(value()?.into()),
                "--trust-network" => args.trusts_network = true,
                "--max-pending-bytes" => args.max_pending_bytes = Some(value()?.parse()?),
                "--segment-size" => args.segment_size = Some(value()?.parse()?),
                "--scrub-every" => args.scrub_every = Some(value()?.parse()?),
                _ => rest.push(word),
            }
        }
        Ok((args, rest))
    }

    /// Applies the options that concern the log.
    pub fn log_options(&self, options: Options) -> Options {
        self.segment_size.into_iter().fold(options, Options::segment_size)
    }

    /// The host options of member `id`.
    pub fn options(&self, id: u64) -> Fallible<HostOptions> {
        let options = HostOptions::new().trust_network(self.trusts_network);
        let options = self.max_pending_bytes.into_iter().fold(options, HostOptions::max_pending_bytes);
        let options =
            self.scrub_every.into_iter().fold(options, |o, n| o.scrub(32 << 20, Duration::from_secs(n)));
        match &self.tls {
            Some(dir) => with_tls(options, dir, id),
            None => Ok(options),
        }
    }
}

#[cfg(feature = "tls")]
fn with_tls(options: HostOptions, dir: &Path, id: u64) -> Fallible<HostOptions> {
    let read = |name: &str| {
        let path = dir.join(name);
        std::fs::read(&path).map_err(|e| format!("{}: {e}", path.display()))
    };
    let certificate = read(&format!("member-{id}.pem"))?;
    let key = read(&format!("member-{id}.key"))?;
    Ok(options.tls(seawall_replica::Tls::from_pem(&read("ca.pem")?, &certificate, &key)?))
}

#[cfg(not(feature = "tls"))]
fn with_tls(_: HostOptions, _: &Path, _: u64) -> Fallible<HostOptions> {
    Err("this program was built without TLS: build it with `--features tls`".into())
}
