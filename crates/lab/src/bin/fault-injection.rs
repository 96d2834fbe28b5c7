//! The program `fault-injection`, all of which is in `lab::faults`.

use std::process::ExitCode;

#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
fn main() -> ExitCode {
    lab::faults::main()
}

#[cfg(not(all(target_os = "linux", target_arch = "x86_64")))]
fn main() -> ExitCode {
    eprintln!("error: the fault campaign needs Linux on x86-64");
    ExitCode::FAILURE
}
