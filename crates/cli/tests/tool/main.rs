//! The tool, run as its users run it. Each file says what it shows.

#[cfg(feature = "raft-protobuf")]
#[path = "../codec_support/mod.rs"]
mod codec_support;
#[cfg(feature = "raft-protobuf")]
#[path = "../../../../tests/support/copy/mod.rs"]
mod copy_support;
#[cfg(feature = "raft-protobuf")]
#[path = "../../../../tests/support/gate/mod.rs"]
mod gate;
#[cfg(feature = "raft-protobuf")]
#[path = "../golden_support/mod.rs"]
mod golden_support;
#[cfg(feature = "raft-protobuf")]
#[path = "../../../../tests/support/node/mod.rs"]
mod node_support;
#[cfg(feature = "raft-protobuf")]
#[path = "../raft_support/mod.rs"]
mod raft_support;
#[cfg(feature = "raft-protobuf")]
#[path = "../schema_support/mod.rs"]
mod schema_support;
#[cfg(feature = "raft-protobuf")]
#[path = "../tool_support/mod.rs"]
mod tool_support;

#[cfg(feature = "raft-protobuf")]
mod archive;
mod bench;
#[cfg(feature = "raft-protobuf")]
mod json;
#[cfg(feature = "raft-protobuf")]
mod looks;
#[cfg(feature = "raft-protobuf")]
mod openraft_groups;
#[cfg(feature = "raft-protobuf")]
mod output;
#[cfg(all(feature = "raft-protobuf", unix))]
mod printed_commands;
#[cfg(feature = "raft-protobuf")]
mod raft_archives;
#[cfg(feature = "raft-protobuf")]
mod recover;
#[cfg(feature = "raft-protobuf")]
mod repair;
#[cfg(feature = "raft-protobuf")]
mod report;
#[cfg(feature = "raft-protobuf")]
mod restore;
#[cfg(feature = "raft-protobuf")]
mod standby;
#[cfg(feature = "raft-protobuf")]
mod undo;
mod upgrade;
#[cfg(feature = "raft-protobuf")]
mod verdicts;
