#![doc = include_str!("../README.md")]

// The layers, from top to bottom. Imports point down; `cargo xtask layers` checks that.
mod wiring;

mod frontend;

mod runtime;

mod peer;
mod storage;

mod codec;
pub mod config;
pub mod engine;
mod host;
pub mod memory;
mod net;

pub use config::{Config, Tuning};
pub use host::descriptors;
pub use peer::cluster_key;
pub use storage::data_dir;
pub use wiring::bootstrap_settings::BootstrapSetting;
pub use wiring::server::{Ready, ServerError, run, run_checked, run_tuned};
