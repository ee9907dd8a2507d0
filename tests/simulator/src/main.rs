//! The simulator's command line.

use std::process::ExitCode;

#[cfg(all(target_os = "linux", target_env = "gnu"))]
fn main() -> ExitCode {
    seawall_simulator::main()
}

#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
fn main() -> ExitCode {
    eprintln!("the simulator needs Linux with the GNU C library");
    ExitCode::from(2)
}
