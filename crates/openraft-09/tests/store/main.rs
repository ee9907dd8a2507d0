//! Tests of the log store for openraft 0.9. Most are shared with `seawall-openraft`.

#[path = "../support/mod.rs"]
mod support;

#[path = "../../../openraft/tests/store/abandoned_calls.rs"]
mod abandoned_calls;
mod adaptor;
#[path = "../../../openraft/tests/store/applied.rs"]
mod applied;
#[path = "../../../openraft/tests/store/copy.rs"]
mod copy;
#[path = "../../../openraft/tests/store/crashes.rs"]
mod crashes;
#[path = "../../../openraft/tests/store/defaults.rs"]
mod defaults;
#[path = "../../../openraft/tests/store/dropped.rs"]
mod dropped;
#[path = "../../../openraft/tests/store/first_start.rs"]
mod first_start;
mod guide;
#[path = "../../../openraft/tests/store/lost_data.rs"]
mod lost_data;
#[path = "../../../openraft/tests/store/migrate.rs"]
mod migrate;
mod own_vote;
mod peers;
#[path = "../../../openraft/tests/store/snapshots.rs"]
mod snapshots;
#[path = "../../../openraft/tests/store/suite.rs"]
mod suite;
