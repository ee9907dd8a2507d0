//! Tests of the log's behaviour during and after a disk stall.

mod inside_callbacks;
mod lost_block;
mod mistaken_directories;
mod never_blocks;
mod stalled_calls;
mod standby;
mod ticket_callbacks;
