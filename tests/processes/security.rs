//! TLS, users, the audit log and rate limits.

mod audit;
mod certificates;
mod clients;
#[cfg(feature = "slow")]
mod closed;
mod commands;
mod dev;
#[cfg(feature = "slow")]
mod peers;
mod ports;
#[cfg(feature = "slow")]
mod protected;
mod rights;
#[cfg(feature = "slow")]
mod users;
