//! TLS, users, the audit log and rate limits.

mod audit;
mod certificates;
mod clients;
mod commands;
mod dev;
#[cfg(feature = "slow")]
mod peers;
mod ports;
mod rights;
#[cfg(feature = "slow")]
mod users;
