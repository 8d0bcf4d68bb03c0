//! The parts of a request, and the checks that come before its endpoint.

pub(crate) mod body;
pub(crate) mod browser;
pub(crate) mod conditions;
pub(crate) mod parameters;
pub(crate) mod write_id;
