//! The Redis port.

#![allow(dead_code)]

pub(crate) mod listener;
pub(crate) mod server;

// Replace these two with `mod connection;` and `mod store;`.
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
mod store {
    use crate::api::{Refusal, admin::NodeHandle};
    use std::sync::Arc;
    pub(crate) const DATABASES: u8 = 16;
    pub(crate) struct Shared;
    impl Shared {
        pub(crate) fn new(_: Arc<NodeHandle>, _: bool) -> Arc<Self> {
            Arc::new(Self)
        }
        pub(crate) fn cached_scripts(&self) -> usize {
            0
        }
    }
    pub(crate) fn refusal_error(refusal: &Refusal) -> kvorum_redis::Error {
        kvorum_redis::Error::new(&refusal.message)
    }
}
