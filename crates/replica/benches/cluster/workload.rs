//! One row of the table of commands.

use std::str::FromStr;

use crate::Failure;

const COMMAND_BYTES: usize = 256;
const MEDIUM_COMMAND_BYTES: usize = 16 << 10;
const LARGE_COMMAND_BYTES: usize = 64 << 10;

/// Written as `CLIENTSxGROUPS`, with an optional `:1ms`, `:16k`, `:64k`, `:reads` or `:tls`.
#[derive(Clone, Copy)]
pub(crate) struct Workload {
    pub(crate) clients: u64,
    pub(crate) groups: u64,
    pub(crate) variant: Variant,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Variant {
    Plain,
    /// Each sync takes a millisecond.
    SlowSync,
    MediumCommands,
    LargeCommands,
    LinearizableReads,
    /// Between the members. The clients do not use it.
    Tls,
}

impl Workload {
    /// In a server: the workload that it was started for. This also makes its syncs slow, if the
    /// workload says so.
    pub(crate) fn of_this_server() -> Result<Workload, Failure> {
        let workload: Workload =
            crate::arguments::text("--workload").ok_or("--workload is missing")?.parse()?;
        if workload.variant == Variant::SlowSync {
            crate::slow_sync::begin()?;
        }
        Ok(workload)
    }

    pub(crate) fn command_bytes(self) -> usize {
        match self.variant {
            Variant::MediumCommands => MEDIUM_COMMAND_BYTES,
            Variant::LargeCommands => LARGE_COMMAND_BYTES,
            _ => COMMAND_BYTES,
        }
    }
}

impl FromStr for Workload {
    type Err = Failure;

    fn from_str(text: &str) -> Result<Workload, Failure> {
        let invalid = || {
            format!("{text:?} is no row: write 16x1, 16x1:1ms, 16x1:16k, 16x1:64k, 16x1:reads or 16x1:tls")
        };
        let (counts, variant) = text.split_once(':').unwrap_or((text, ""));
        let (clients, groups) = counts.split_once('x').unwrap_or((counts, "1"));
        let count = |text: &str| text.parse::<u64>().ok().filter(|count| *count > 0).ok_or_else(invalid);
        let variant = match variant {
            "" => Variant::Plain,
            "1ms" => Variant::SlowSync,
            "16k" => Variant::MediumCommands,
            "64k" => Variant::LargeCommands,
            "reads" => Variant::LinearizableReads,
            "tls" => Variant::Tls,
            _ => return Err(invalid().into()),
        };
        Ok(Workload { clients: count(clients)?, groups: count(groups)?, variant })
    }
}
