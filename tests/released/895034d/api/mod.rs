//! Uses every item of the release as an application could, with one file for each public module.

// The signatures mirror those of the libraries, and most of the functions only have to compile.
#![allow(dead_code, non_snake_case, clippy::type_complexity)]

mod archive;
mod error;
mod groups;
mod groups_repair;
mod io;
mod io_sim;
mod openraft;
mod openraft_09;
mod raft;
mod raft_lost_quorum;
mod raft_node;
mod raft_recover;
mod raft_repair;
mod repair;
mod replica;
mod report;
mod root;
mod streams;

pub fn check() {
    archive::check();
    error::check();
    groups::check();
    groups_repair::check();
    io::check();
    io_sim::check();
    openraft::check();
    openraft_09::check();
    raft::check();
    raft_lost_quorum::check();
    raft_node::check();
    raft_recover::check();
    raft_repair::check();
    repair::check();
    replica::check();
    report::check();
    root::check();
    streams::check();
}
