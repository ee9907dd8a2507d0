//! Prints the table, and the worst ratios.

use std::collections::{BTreeMap, BTreeSet};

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

/// An outcome, and the cost of the steps that its case's reasons add to the baseline.
#[derive(Clone, Copy)]
pub(crate) struct Measured {
    pub(crate) outcome: Outcome,
    pub(crate) of_reasons: Cost,
}

impl Measured {
    /// Both sides of a ratio get about a millisecond's worth added, so that a negligible cost has
    /// none. The calls are part of the CPU time, and no baseline keeps its data in memory.
    fn worst_ratio(&self, more: &Cost) -> Ratio {
        let Outcome { cost, baseline } = &self.outcome;
        let ratio = |of, amount: fn(&Cost) -> u64, negligible: u64| Ratio {
            value: (amount(cost) + negligible) as f64 / (amount(baseline) + amount(more) + negligible) as f64,
            of,
        };
        let ratios = [
            ratio("CPU", |cost| cost.cpu_micros, 1000),
            ratio("bytes", |cost| cost.bytes_read + cost.bytes_written, 4_000_000),
            ratio("syncs", |cost| cost.syncs, 5),
        ];
        ratios.into_iter().max_by(|a, b| a.value.total_cmp(&b.value)).unwrap()
    }

    fn ratio(&self) -> Ratio {
        self.worst_ratio(&Cost::default())
    }

    pub(crate) fn ratio_with_reasons(&self) -> f64 {
        self.worst_ratio(&self.of_reasons).value
    }

    pub(crate) fn is_within_limit(&self) -> bool {
        self.ratio_with_reasons() <= LIMIT
    }
}

struct Row {
    case: &'static Case,
    kind: Kind,
    /// The worse of the two sizes.
    ratio: Ratio,
    with_reasons: f64,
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
        println!("\n| case | log | {names} | ratio at 1x | at 10x | with reasons | growth |");
        println!("{}|", "|---".repeat(COLUMNS.len() + 6));
        Report(Vec::new())
    }

    pub(crate) fn add(&mut self, case: &'static Case, kind: Kind, sizes: [Measured; 2]) {
        let [small, large] = sizes.map(|measured| measured.outcome);
        let cells = COLUMNS.map(|column| {
            let decimals = usize::from(column.unit > 1.0);
            let [cost, baseline] =
                [large.cost, large.baseline].map(|cost| (column.of)(&cost) as f64 / column.unit);
            format!("{cost:.decimals$} / {baseline:.decimals$}")
        });
        let growth = |small: Cost, large: Cost| large.cpu_micros as f64 / small.cpu_micros.max(1) as f64;
        let [at_small, at_large] = sizes.map(|measured| measured.ratio());
        let with_reasons = sizes[0].ratio_with_reasons().max(sizes[1].ratio_with_reasons());
        println!(
            "| {} | {} | {} | {:.1} | {:.1} | {with_reasons:.1} | {:.1} / {:.1} |",
            case.name,
            kind.name,
            cells.join(" | "),
            at_small.value,
            at_large.value,
            growth(small.cost, large.cost),
            growth(small.baseline, large.baseline),
        );
        let ratio = if at_small.value > at_large.value { at_small } else { at_large };
        self.0.push(Row { case, kind, ratio, with_reasons });
    }

    /// Prints each case that is above the limit once, with its worst kind of log.
    pub(crate) fn end(mut self) {
        self.0.sort_by(|a, b| b.ratio.value.total_cmp(&a.ratio.value));
        let mut printed = BTreeSet::new();
        let mut reasons = BTreeMap::new();
        println!("\n| worst ratio | of | case | log | with reasons | reasons |\n|---|---|---|---|---|---|");
        for Row { case, kind, ratio, .. } in self.0.iter().filter(|row| row.ratio.value > LIMIT) {
            if !printed.insert(case.name) {
                continue;
            }
            let rows = self.0.iter().filter(|row| row.case.name == case.name);
            let with_reasons = rows.map(|row| row.with_reasons).fold(0.0, f64::max);
            let names = Vec::from_iter(case.reasons.iter().map(|reason| reason.name)).join(", ");
            let Ratio { value, of } = ratio;
            println!("| {value:.1} | {of} | {} | {} | {with_reasons:.1} | {names} |", case.name, kind.name);
            reasons.extend(case.reasons.iter().map(|reason| (reason.name, reason.why)));
        }
        println!();
        reasons.iter().for_each(|(name, why)| println!("* {name}: {why}"));
        let above = self.0.iter().filter(|row| row.ratio.value > LIMIT).count();
        let unexplained = self.0.iter().filter(|row| row.with_reasons > LIMIT).count();
        println!(
            "\n{above} of {} rows are above {LIMIT}, and {unexplained} even with their reasons.",
            self.0.len()
        );
    }
}
