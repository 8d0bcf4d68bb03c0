#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod bitmaps;
mod budget;
pub mod collections;
mod decimal;
mod generic;
pub mod glob;
pub mod number;
pub mod pipeline;
mod program;
mod reason;
mod reply;
pub mod resp;
mod route;
mod run;
mod slot;
mod strings;
mod table;
#[cfg(test)]
mod transcript;
mod value;

pub use budget::{Budget, Exhausted};
pub use program::{DecodeError, MAX_REPLY_DEPTH, Outcome, Program, Script, Step};
pub use reason::Reason;
pub use reply::{Error, Reply};
pub use route::{Gather, Route, Split};
pub use run::{Interruption, call_from_script};
use slot::Slots;
pub use slot::{Context, Slot};
pub use table::{Command, Group, NO_PUB_SUB};
pub use value::{Entry, Kind};
