//! The tasks, one file each. A task may call another; `main.rs` only dispatches.

#[cfg(feature = "checks")]
pub(crate) mod api;
#[cfg(feature = "checks")]
mod background;
pub(crate) mod demo;
#[cfg(feature = "checks")]
pub(crate) mod dist;
#[cfg(feature = "checks")]
pub(crate) mod fuzz;
#[cfg(feature = "checks")]
pub(crate) mod linking;
mod package_manager;
#[cfg(feature = "checks")]
mod platforms;
pub(crate) mod programs;
#[cfg(feature = "checks")]
mod ram_disk;
#[cfg(feature = "checks")]
pub(crate) mod second_opinion;
pub(crate) mod setup;
#[cfg(feature = "checks")]
mod steps;
#[cfg(feature = "checks")]
pub(crate) mod structure;
#[cfg(feature = "checks")]
mod suite;
#[cfg(feature = "checks")]
pub(crate) mod test;
#[cfg(feature = "checks")]
pub(crate) mod walrus_encoder;
