//! The screens that explain where a key lives, and what its replicas hold.

pub mod ring;
pub mod trace;
pub mod why;
