//! Protocol-independent networking: accepting connections, send queues and message arrival times.

pub(crate) mod accept;
pub(crate) mod arrival;
pub(crate) mod outbox;
pub(crate) mod remote;
pub(crate) mod socket;
pub(crate) mod transit;
pub(crate) mod wrong_port;
