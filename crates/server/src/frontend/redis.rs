//! The Redis port.

#![allow(dead_code)]

pub(crate) mod listener;
pub(crate) mod server;
mod store;

pub(crate) use store::evaluate;

// Replace this with `mod connection;`.
mod connection {
    use crate::net::{arrival::Backlog, remote::Remote, socket::Socket};
    pub(super) async fn serve(
        _: Socket,
        _: Remote,
        _: Backlog,
        _: std::sync::Arc<super::server::Server>,
    ) {
    }
}
