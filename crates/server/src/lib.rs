#![doc = include_str!("../README.md")]

// The layers, from top to bottom. Imports point down; `cargo xtask layers` checks that.
mod wiring;

mod frontend;

mod api;

mod runtime;

mod peer;
mod storage;

mod codec;
mod host;
mod net;
mod report;

pub use storage::data_dir;
pub use wiring::bootstrap_settings::BootstrapSetting;
pub use wiring::built_in::Serving;
#[doc(hidden)]
pub use wiring::server::serve_with;
pub use wiring::server::{Ready, ServerError, serve};
