#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod budget;
pub mod collections;
pub mod database;
mod generic;
pub mod glob;
mod hyperloglog;
pub mod number;
pub mod paged;
pub mod pipeline;
mod program;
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
pub use database::notifications::{Message, Notifications};
use paged::{Key, KeySet, Open};
pub use program::{DecodeError, MAX_REPLY_DEPTH, Outcome, Program, Script, Step};
pub use reply::{Error, Reason, Reply};
pub use route::{Gather, Route, Split};
pub use run::{Interruption, call_from_script};
use slot::Slots;
pub use slot::{Context, Slot};
#[doc(hidden)]
pub use table::Attribute;
pub use table::{Blocking, Command, Group, NO_PUB_SUB};
pub use value::{Entry, Extent, Kind};
