//! Passes the right to run from one simulated thread to the next.
//!
//! Each simulated thread is a real one, so that it has its own stack and thread-locals. Waking it
//! through the operating system takes a third of a run's time. Where the processor allows it, a
//! real thread therefore sleeps from its start to its exit, and the first one runs all of them, by
//! switching the stack and the pointer to the thread-locals. A seed gives the same run either way.

#![allow(unsafe_code)]

use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};

use super::libc_hooks::real_futex;

const WAITING: u32 = 0;
/// The real thread may run.
const GRANTED: u32 = 1;
/// The real thread sleeps, and has lent its stack to the first one.
const LENT: u32 = 2;

#[derive(Default)]
#[repr(C)]
pub struct Turn {
    state: AtomicU32,
    /// Points to the saved registers while the thread does not run.
    stack: AtomicUsize,
}

impl Turn {
    /// The turn of the first thread, which is running.
    pub fn first() -> Turn {
        Turn { state: AtomicU32::new(if stacks::can_switch() { LENT } else { WAITING }), ..Turn::default() }
    }

    /// Called by a new thread. Returns at its first turn.
    pub fn await_first(&self) {
        if stacks::can_switch() {
            // SAFETY: the processor can switch, and this is the new thread's own turn.
            unsafe { stacks::lend(self) }
        } else {
            self.await_grant();
        }
    }

    /// Called by the running thread. Returns at its next turn, or after [`Turn::grant`].
    pub fn pass_to(&self, next: &Turn) {
        if !stacks::can_switch() {
            next.grant();
            return self.await_grant();
        }
        while next.state.load(Ordering::Acquire) != LENT {
            real_futex(&next.state, libc::FUTEX_WAIT, WAITING);
        }
        // SAFETY: `next` is not running, so its registers are saved, and its real thread sleeps.
        unsafe { stacks::switch(self, next) }
    }

    /// Wakes the real thread. Outside this file, only for one that will never get a turn again.
    pub fn grant(&self) {
        self.state.store(GRANTED, Ordering::Release);
        real_futex(&self.state, libc::FUTEX_WAKE, 1);
    }

    fn await_grant(&self) {
        while self.state.swap(WAITING, Ordering::Acquire) == WAITING {
            real_futex(&self.state, libc::FUTEX_WAIT, WAITING);
        }
    }
}

#[cfg(target_arch = "x86_64")]
mod stacks {
    use std::arch::naked_asm;

    use super::{LENT, Turn};

    /// Whether Linux lets a program set the pointer to its thread-locals.
    pub(super) fn can_switch() -> bool {
        const HWCAP2_FSGSBASE: u64 = 2;
        // SAFETY: the call has no preconditions.
        unsafe { libc::getauxval(libc::AT_HWCAP2) & HWCAP2_FSGSBASE != 0 }
    }

    /// Pushes the registers that a call must preserve, and records the stack in the turn in `rdi`.
    macro_rules! save {
        () => {
            "push rbp; push rbx; push r12; push r13; push r14; push r15; rdfsbase rax; push rax; mov [rdi + 8], rsp"
        };
    }

    /// Returns from the call in which the thread of the turn in `rsi` was saved.
    macro_rules! resume {
        () => {
            "mov rsp, [rsi + 8]; pop rax; wrfsbase rax; pop r15; pop r14; pop r13; pop r12; pop rbx; pop rbp; ret"
        };
    }

    /// # Safety
    /// `own` must be the caller's turn. `next` must be saved, and no other real thread may resume
    /// it.
    #[unsafe(naked)]
    pub(super) unsafe extern "C" fn switch(own: &Turn, next: &Turn) {
        naked_asm!(save!(), resume!())
    }

    /// Saves the calling thread, and sleeps without touching its stack or its thread-locals. When
    /// the turn is granted, it resumes wherever the thread was saved last.
    ///
    /// # Safety
    /// `own` must be the caller's turn, and must be granted only while it is saved.
    #[unsafe(naked)]
    pub(super) unsafe extern "C" fn lend(own: &Turn) {
        naked_asm!(
            save!(),
            "mov dword ptr [rdi], {lent}",
            "mov eax, {futex}; mov esi, {wake}; mov edx, 1; syscall",
            "2: mov eax, {futex}; mov esi, {wait}; mov edx, {lent}; xor r10d, r10d; syscall",
            "cmp dword ptr [rdi], {lent}; je 2b",
            "mov rsi, rdi",
            resume!(),
            lent = const LENT,
            futex = const libc::SYS_futex,
            wake = const libc::FUTEX_WAKE | libc::FUTEX_PRIVATE_FLAG,
            wait = const libc::FUTEX_WAIT | libc::FUTEX_PRIVATE_FLAG,
        )
    }
}

#[cfg(not(target_arch = "x86_64"))]
mod stacks {
    use super::Turn;

    pub(super) fn can_switch() -> bool {
        false
    }

    pub(super) unsafe fn switch(_: &Turn, _: &Turn) {
        unreachable!("this processor cannot switch")
    }

    pub(super) unsafe fn lend(_: &Turn) {
        unreachable!("this processor cannot switch")
    }
}
