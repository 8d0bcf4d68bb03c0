//! The data model: stored keys, records and causal contexts, with their encodings.

pub mod context;
pub(crate) mod key;
pub(crate) mod openings;
pub(crate) mod record;
