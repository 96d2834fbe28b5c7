//! The calls that only Linux offers, and their fallbacks for other Unix systems such as macOS.
//!
//! Both implementations have the same items. `--cfg portable_os` selects the fallbacks on Linux, so
//! that they can be tested there. It is not a Cargo feature, because Cargo would then enable it for
//! every crate in the build that uses this one.

#[cfg(all(target_os = "linux", not(portable_os)))]
mod linux;
#[cfg(any(not(target_os = "linux"), portable_os))]
mod other;

#[cfg(all(target_os = "linux", not(portable_os)))]
pub use self::linux::*;
#[cfg(any(not(target_os = "linux"), portable_os))]
pub use self::other::*;
