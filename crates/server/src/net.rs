//! Connections, whatever they carry: accepting them, send queues, and when a message arrived.

pub(crate) mod accept;
pub(crate) mod arrival;
pub(crate) mod outbox;
pub(crate) mod socket;
pub(crate) mod transit;
pub(crate) mod wrong_port;
