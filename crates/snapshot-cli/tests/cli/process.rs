//! What all commands do after signals, under resource limits, and as a service user.

#[cfg(feature = "database")]
mod interrupted;
#[cfg(feature = "database")]
mod limits;
#[cfg(target_os = "linux")]
mod memory;
#[cfg(feature = "database")]
mod service_user;
#[cfg(feature = "database")]
mod suggested_commands;
