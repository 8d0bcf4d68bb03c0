//! The commands that name no key: those on whole databases, on scripts and on channels.

pub(crate) mod config;
pub(crate) mod counts;
pub(crate) mod keyspace;
pub(crate) mod pubsub;
pub(crate) mod scan;
pub(crate) mod scripts;
mod snapshot;
