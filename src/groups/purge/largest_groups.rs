//! Gauges for the largest groups, exported through the `metrics` facade.

use std::collections::BTreeSet;

use metrics::gauge;

use super::space::Space;

/// Exports the space usage of a log's largest groups through the [`metrics`] facade.
///
/// To bound label cardinality, only the largest groups get their own series. The sum of all others
/// is `seawall_other_groups_live_bytes`. When a group drops out of the largest, its gauges are set
/// to zero once, so that an exporter with an idle timeout expires them.
///
/// | gauge | with the label `group` |
/// |---|---|
/// | `seawall_group_live_bytes` | bytes of its entries and its state |
/// | `seawall_group_segments` | segments that cannot be freed without moving some of these bytes |
///
/// ```
/// # let dir = tempfile::tempdir().unwrap();
/// use seawall::groups::{GroupLog, LargestGroups};
///
/// let log = GroupLog::open(dir.path())?;
/// let mut largest = LargestGroups::new(100);
/// // Every few seconds, or on each scrape:
/// largest.export(&log.space()?, |group| group.to_string());
/// # Ok::<(), seawall::groups::Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct LargestGroups {
    most: usize,
    exported: BTreeSet<String>,
}

impl LargestGroups {
    /// Exports at most `most` groups at a time.
    #[must_use]
    pub fn new(most: usize) -> Self {
        LargestGroups { most, exported: BTreeSet::new() }
    }

    /// Sets the gauges from the result of [`GroupLog::space`](crate::groups::GroupLog::space) or
    /// its equivalent in a higher layer. `name` maps a group id to its label value, such as a
    /// stream name.
    #[allow(clippy::cast_precision_loss)] // the facade's gauges are of f64
    pub fn export(&mut self, space: &Space, name: impl Fn(u64) -> String) {
        let (largest, others) = space.groups.split_at(self.most.min(space.groups.len()));
        let mut left = std::mem::take(&mut self.exported);
        for group in largest {
            let name = name(group.group);
            set(&name, group.live_bytes as f64, group.pins.len() as f64);
            left.remove(&name);
            self.exported.insert(name);
        }
        left.iter().for_each(|name| set(name, 0.0, 0.0));
        let rest: u64 = others.iter().map(|group| group.live_bytes).sum();
        gauge!("seawall_other_groups_live_bytes").set(rest as f64);
    }
}

fn set(group: &str, live_bytes: f64, segments: f64) {
    gauge!("seawall_group_live_bytes", "group" => group.to_owned()).set(live_bytes);
    gauge!("seawall_group_segments", "group" => group.to_owned()).set(segments);
}
