//! Coordination of client requests: one module per operation, and the replica selection and quorum
//! counting that they share.

pub(super) mod fallbacks;
pub(super) mod forward;
pub(super) mod get;
pub(super) mod preference;
pub(super) mod put;
pub(super) mod reading;
pub(super) mod scan;
pub(super) mod shortage;
pub(super) mod started_writes;
pub(super) mod why;
