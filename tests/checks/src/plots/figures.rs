//! Reads the file that `benches/peers --json` writes.

use std::path::Path;

use serde_json::Value;

pub(crate) struct Figures(Value);

impl Figures {
    pub(crate) fn read(file: &Path) -> super::Result<Self> {
        Ok(Figures(serde_json::from_str(&std::fs::read_to_string(file)?)?))
    }

    /// The median of a subject's rounds in this setting, if it took part.
    pub(crate) fn median(&self, setting: &str, unit: &str, subject: &str) -> Option<f64> {
        let row = self.0["rows"].as_array()?.iter().find(|r| r["setting"] == setting && r["unit"] == unit)?;
        let mut rounds: Vec<f64> =
            row["rounds"][subject].as_array()?.iter().filter_map(Value::as_f64).collect();
        rounds.sort_by(f64::total_cmp);
        let low = rounds.get(rounds.len().checked_sub(1)? / 2)?;
        let high = rounds.get(rounds.len() / 2)?;
        Some(f64::midpoint(*low, *high))
    }

    /// A description of how the figures were measured.
    pub(crate) fn origin(&self) -> String {
        match (self.0["note"].as_str(), self.0["rounds"].as_u64()) {
            (Some(note), _) => note.to_owned(),
            (None, Some(1)) => "one round".to_owned(),
            (None, rounds) => format!("medians of {} rounds", rounds.unwrap_or(0)),
        }
    }
}
