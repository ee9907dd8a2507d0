//! What waits for the disk, and what must not: while calls hang, and when they end. Each file says what it shows.

mod inside_callbacks;
mod never_blocks;
mod stalled_calls;
mod standby;
mod ticket_callbacks;
