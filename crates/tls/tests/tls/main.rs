//! Tests of the public API, with files made by the `openssl` program and handshakes in memory.

#![expect(clippy::unwrap_used, reason = "test helpers panic on failure")]

mod clients;
mod create;
mod files;
mod peers;
mod reload;
mod support;
