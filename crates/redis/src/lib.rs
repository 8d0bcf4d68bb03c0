#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

pub mod number;
mod reply;
pub mod resp;
mod slot;
mod value;

pub use reply::{Error, Reply};
pub use slot::{Context, Slot};
pub use value::{Entry, Kind};
