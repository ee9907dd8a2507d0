//! Windows stubs for the Unix process helpers. The tests that need them are ignored on Windows, so
//! the stubs are never called.

use std::io;
use std::path::Path;
use std::process::ExitStatus;

pub fn fork_and<H>(_: H, _: impl FnOnce(H)) -> (H, Child) {
    unimplemented!("Windows has no `fork`")
}

pub struct Child;

impl Child {
    pub fn kill(&self) {}

    pub fn wait(self) -> i32 {
        unimplemented!("Windows has no `fork`")
    }

    pub fn wait_for_success(self) {}
}

pub fn is_alive(_: i32) -> bool {
    unimplemented!("Windows has no signals")
}

pub fn kill(_: i32) {
    unimplemented!("Windows has no signals")
}

#[derive(Clone, Copy, Debug)]
pub enum Limit {
    OpenFiles,
    AddressSpace,
    FileSize,
}

impl Limit {
    pub fn set(self, _: u64) -> u64 {
        unimplemented!("Windows has no such limits")
    }
}

pub fn address_space() -> u64 {
    unimplemented!("Windows has no /proc")
}

pub fn ignore_file_size_signal() {
    unimplemented!("Windows has no signals")
}

pub fn interrupt_every(_: i32) {
    unimplemented!("Windows has no signals")
}

pub fn drop_privileges() {
    unimplemented!("Windows has no user that may do nothing")
}

/// Whether a process ended through [`std::process::Child::kill`]. One that panics ends with 101.
pub fn was_killed(status: ExitStatus) -> bool {
    status.code() == Some(1)
}

pub fn give_to_nobody(_: &Path) -> io::Result<()> {
    unimplemented!("Windows has no user that may do nothing")
}

pub fn symlink(_: &Path, _: &Path) {
    unimplemented!("not every user of Windows may make links")
}

pub fn make_fifo(_: &Path) {
    unimplemented!("Windows has no such files")
}

pub fn make_socket(_: &Path) {
    unimplemented!("Windows has no such files")
}

pub fn set_mode(_: &Path, _: u32) {
    unimplemented!("Windows has no modes")
}

pub fn close_standard_descriptors() {
    unimplemented!("Windows has no `fork`, and this is for a forked child")
}

pub fn print_to(_: i32, _: &[u8]) {
    unimplemented!("Windows has no descriptors")
}

pub fn flock(_: &std::fs::File) -> bool {
    unimplemented!("Windows has no `flock`")
}

pub fn unlock(_: &std::fs::File) {
    unimplemented!("Windows has no `flock`")
}

pub fn descriptor_of(_: &std::fs::File) -> i32 {
    unimplemented!("Windows has no descriptors")
}
