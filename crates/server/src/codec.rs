//! Conversions between the types of `kvorum-node` and protobuf messages.

pub(crate) mod backup;
pub(crate) mod catalog;
pub(crate) mod client;
pub(crate) mod cluster;
pub(crate) mod control;
pub(crate) mod data;
pub(crate) mod error_text;
pub(crate) mod monitor;
pub(crate) mod security;
