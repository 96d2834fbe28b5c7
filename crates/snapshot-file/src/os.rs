//! The calls that only Linux offers, and their fallbacks for other Unix systems such as macOS.
//!
//! Both implementations have the same items. `--cfg portable_os` selects the fallbacks on Linux, so
//! that they can be tested there. A feature could not do that: it would reach other crates' builds.

#[cfg(all(target_os = "linux", not(portable_os)))]
mod linux;
#[cfg(any(not(target_os = "linux"), portable_os))]
mod other;

#[cfg(all(target_os = "linux", not(portable_os)))]
pub use self::linux::*;
#[cfg(any(not(target_os = "linux"), portable_os))]
pub use self::other::*;
