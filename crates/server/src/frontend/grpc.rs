//! The client port: the gRPC services, and sessions over raw TCP.

pub(crate) mod admin;
pub(crate) mod batch;
pub(crate) mod call_time;
pub(crate) mod cluster_guard;
pub(crate) mod health;
pub(crate) mod kv;
pub(crate) mod outcome;
pub(crate) mod session;
