//! What waits for the disk, and what must not: while calls hang, and when they end. Each file says what it shows.

mod inside_callbacks;
mod never_blocks;
mod second_disk;
mod stalled_calls;
mod ticket_callbacks;
