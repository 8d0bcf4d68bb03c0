//! Protocol-independent networking: accepting connections, TLS, send queues and arrival times.

pub(crate) mod accept;
pub(crate) mod arrivals;
pub(crate) mod certificate;
pub(crate) mod grpc_messages;
pub(crate) mod handshake;
pub(crate) mod input;
pub(crate) mod meter;
pub(crate) mod outbox;
pub(crate) mod transit;
pub(crate) mod wrong_port;
