//! (l) Writes without sync: a record is in the page cache when the call returns, and the log syncs
//! ten times per second.

use super::Plan;
use super::append::subject_rate;
use crate::measure::Row;
use crate::subjects::EARLY;

pub fn early(plan: &Plan) -> Vec<Row> {
    let mut rows = Vec::new();
    for (writers, size) in [(1, 256), (1, 4 << 10), (8, 256), (64, 256)] {
        let setting = format!("{writers} writers, {size} B, synced every 100 ms");
        if !plan.has_setting(&setting) {
            continue;
        }
        let mut row = Row::new("l", setting, "k records/s", true);
        for _ in 0..plan.rounds {
            for subject in EARLY.iter().filter(|s| plan.has_subject(s.name)) {
                row.add(subject.name, subject_rate(plan, subject, writers, size));
            }
        }
        rows.push(row);
    }
    rows
}
