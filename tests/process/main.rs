//! What the process around the log does to it: it is killed, forks, moves, or may not have more. Each file says what it shows.

mod directory_moved;
mod files_gone;
mod forked;
mod groups_killed;
mod limits;
mod log_killed;
mod one_writer;
mod standard_descriptors;
