#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod bundle;
mod connector;
#[doc(hidden)]
pub mod internal;
mod watcher;

pub use bundle::destination::{Destination, WriteError};
pub use bundle::{Bundle, Missing};
pub use watcher::{Snapshot, Watcher};
