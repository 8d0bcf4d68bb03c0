//! Conversions between the types of `kvorum-node` and protobuf messages.

pub(crate) mod backup;
pub(crate) mod catalog;
pub(crate) mod cluster;
pub(crate) mod control;
pub(crate) mod data;
pub(crate) mod monitor;
pub(crate) mod opaque;
pub(crate) mod security;

pub(crate) use kvorum_node::codec::{client, error_text};
