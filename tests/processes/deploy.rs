//! The files in `deploy/`, run as plain processes.

#[cfg(feature = "slow")]
mod kubernetes;
#[cfg(feature = "slow")]
mod machine;
mod systemd;
