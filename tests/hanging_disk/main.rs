//! What waits for the disk, and what must not: while calls hang, and when they end. Each file says what it shows.

#[path = "../support/copy/mod.rs"]
mod copy_support;
#[path = "../support/gate/mod.rs"]
mod gate_support;
#[path = "../support/common/rest.rs"]
mod rest;

mod inside_callbacks;
mod never_blocks;
mod second_disk;
mod stalled_calls;
mod ticket_callbacks;
