//! A program written for the release 7355f8a, which must compile and work with every later version.
//!
//! It uses the whole public API of that release. Do not edit it to make it pass: a failure here
//! means that applications break too. Each later release has a program in a subdirectory.
#![allow(deprecated)] // names that got a better one beside them

#[macro_use]
mod uses;

mod earlier_names;
mod groups;
mod log;
mod openraft;
mod openraft_works;
mod own_parts;
mod raft;
mod raft_works;
mod sim;
mod works;

#[test]
fn the_program_uses_the_whole_released_api() {
    log::use_everything();
    groups::use_everything();
    raft::use_everything();
    sim::use_everything();
    openraft::use_everything();
}
