//! Prints the table, and the worst ratios.

use crate::logs::Kind;
use crate::probe::Cost;
use crate::run::Case;

/// The ratio above which a case needs a fix or a reason.
const LIMIT: f64 = 3.0;

#[derive(Clone, Copy)]
pub(crate) struct Outcome {
    pub(crate) cost: Cost,
    pub(crate) baseline: Cost,
}

struct Column {
    name: &'static str,
    of: fn(&Cost) -> u64,
    unit: f64,
}

const COLUMNS: [Column; 6] = [
    Column { name: "CPU ms", of: |cost| cost.cpu_micros, unit: 1e3 },
    Column { name: "read MB", of: |cost| cost.bytes_read, unit: 1e6 },
    Column { name: "written MB", of: |cost| cost.bytes_written, unit: 1e6 },
    Column { name: "calls", of: |cost| cost.calls, unit: 1.0 },
    Column { name: "syncs", of: |cost| cost.syncs, unit: 1.0 },
    Column { name: "peak MB", of: |cost| cost.peak_memory, unit: 1e6 },
];

#[derive(Clone, Copy)]
struct Ratio {
    value: f64,
    of: &'static str,
}

impl Outcome {
    /// Both sides of a ratio get about a millisecond's worth added, so that a negligible cost has
    /// none. The calls are part of the CPU time, and no baseline keeps its data in memory.
    fn worst_ratio(&self) -> Ratio {
        let ratio = |of, amount: fn(&Cost) -> u64| Ratio {
            value: amount(&self.cost) as f64 / amount(&self.baseline) as f64,
            of,
        };
        let ratios = [
            ratio("CPU", |cost| cost.cpu_micros + 1000),
            ratio("bytes", |cost| cost.bytes_read + cost.bytes_written + 4_000_000),
            ratio("syncs", |cost| cost.syncs + 5),
        ];
        ratios.into_iter().max_by(|a, b| a.value.total_cmp(&b.value)).unwrap()
    }
}

struct Row {
    case: &'static Case,
    kind: Kind,
    /// The worse of the two sizes.
    ratio: Ratio,
}

pub(crate) struct Report(Vec<Row>);

impl Report {
    pub(crate) fn begin(records: u64, counts_all_calls: bool) -> Report {
        println!("A cell is `cost / baseline` with {} records. The ratios are the highest", 10 * records);
        println!(
            "of CPU time, bytes and syncs, and the growth is that of the CPU time from {records} records."
        );
        if !counts_all_calls {
            println!(
                "The kernel's tracepoints are not available: `calls` has only reads and writes, and no syncs are counted."
            );
        }
        let names = COLUMNS.map(|column| column.name).join(" | ");
        println!("\n| case | log | {names} | ratio at 1x | at 10x | growth |");
        println!("{}|", "|---".repeat(COLUMNS.len() + 5));
        Report(Vec::new())
    }

    pub(crate) fn add(&mut self, case: &'static Case, kind: Kind, [small, large]: [Outcome; 2]) {
        let cells = COLUMNS.map(|column| {
            let decimals = usize::from(column.unit > 1.0);
            let [cost, baseline] =
                [large.cost, large.baseline].map(|cost| (column.of)(&cost) as f64 / column.unit);
            format!("{cost:.decimals$} / {baseline:.decimals$}")
        });
        let growth = |small: Cost, large: Cost| large.cpu_micros as f64 / small.cpu_micros.max(1) as f64;
        let [at_small, at_large] = [small.worst_ratio(), large.worst_ratio()];
        println!(
            "| {} | {} | {} | {:.1} | {:.1} | {:.1} / {:.1} |",
            case.name,
            kind.name,
            cells.join(" | "),
            at_small.value,
            at_large.value,
            growth(small.cost, large.cost),
            growth(small.baseline, large.baseline),
        );
        let ratio = if at_small.value > at_large.value { at_small } else { at_large };
        self.0.push(Row { case, kind, ratio });
    }

    /// Prints each case once, with its worst kind of log: the ten worst, and all above the limit.
    pub(crate) fn end(mut self) {
        self.0.sort_by(|a, b| b.ratio.value.total_cmp(&a.ratio.value));
        let mut seen = std::collections::HashSet::new();
        self.0.retain(|row| seen.insert(row.case.name));
        println!("\n| worst ratio | of | case | log | why the job needs more |\n|---|---|---|---|---|");
        for (rank, Row { case, kind, ratio }) in self.0.iter().enumerate() {
            if rank < 10 || ratio.value > LIMIT {
                let reason = case.reason.unwrap_or_default();
                println!("| {:.1} | {} | {} | {} | {reason} |", ratio.value, ratio.of, case.name, kind.name);
            }
        }
    }
}
