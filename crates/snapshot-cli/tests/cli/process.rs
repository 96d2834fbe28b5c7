//! What all commands do after signals, under resource limits, and as a service user.

#[cfg(feature = "database")]
mod interrupted;
#[cfg(feature = "database")]
mod limits;
#[cfg(feature = "database")]
mod service_user;
