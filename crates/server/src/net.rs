//! Protocol-independent networking: accepting connections, TLS, send queues and arrival times.

pub(crate) mod accept;
pub(crate) mod arrival;
pub(crate) mod certificate;
pub(crate) mod handshake;
pub(crate) mod meter;
pub(crate) mod outbox;
pub(crate) mod remote;
pub(crate) mod socket;
pub(crate) mod transit;
pub(crate) mod wrong_port;
