//! TLS, users, the audit log and rate limits.

mod audit;
mod certificates;
mod clients;
mod commands;
mod dev;
mod peers;
mod ports;
mod rights;
mod users;
