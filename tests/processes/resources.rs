//! Limits on memory, file descriptors, request sizes and load, and malformed input.

pub(crate) mod descriptors;
#[cfg(feature = "slow")]
mod full_ports;
mod hostile;
mod limits;
#[cfg(feature = "slow")]
mod machine;
#[cfg(feature = "slow")]
mod memory;
#[cfg(feature = "slow")]
mod overload;
mod request_limits;
