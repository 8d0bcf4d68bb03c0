#![doc = include_str!("../README.md")]
#![doc(hidden)]
#![forbid(unsafe_code)]

pub mod call;
mod command;
mod database;
pub mod envelope;
pub mod evaluator;
pub mod footprint;
mod inline;
mod interpreter;
mod large_effects;
pub mod large_string;
pub mod messages;
mod pipeline_runner;
mod procedure;
pub mod script_cache;
mod services;
pub mod slow_unit;
pub mod tier;
pub mod unit;
mod watch;

pub use command::{Prepared, Resolved, ScriptSource, check_key, declared_keys, keys_and_arguments};
pub use database::{DATABASES, Database};
pub use interpreter::{RedisInterpreter, paged_bytes};
pub use services::{Leader, LeaderServices, Mutant, UnitServices};
