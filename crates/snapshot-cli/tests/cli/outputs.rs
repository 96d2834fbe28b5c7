//! What all commands do with unusual or unwritable outputs.

#[cfg(feature = "database")]
mod early_checks;
#[cfg(feature = "database")]
mod printing;
#[cfg(feature = "database")]
mod protected_files;
mod read_back;
mod replacing;
#[cfg(feature = "database")]
mod screens;
mod special_files;
#[cfg(feature = "database")]
mod terminals;
#[cfg(feature = "database")]
pub(crate) mod unwritable;
