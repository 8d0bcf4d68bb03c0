//! The screens of `kvctl`. Not a stable interface.
//!
//! Except for the live screen of `top`, these are pure functions from results to text, JSON and
//! failures. `kvctl` makes the calls, and prints.

pub mod advice;
pub mod backup;
pub mod big_keys;
pub mod bundle;
pub mod clients;
pub mod cluster;
pub mod data;
pub mod disk;
mod figures;
pub mod health;
pub mod hot_keys;
pub mod key;
pub mod keyspace;
pub mod security;
pub mod status;
pub mod top;
pub mod transfer;
pub mod wording;
