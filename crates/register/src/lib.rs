#![doc = include_str!("../README.md")]
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod ballot;
mod group;
mod lineage;
mod marks;
mod message;
mod mutant;
mod replica;
mod varint;

pub use ballot::{Ballot, Term};
pub use group::{Group, Place, Places};
pub use lineage::{Fate, Lineage};
pub use marks::Marks;
pub use message::Message;
pub use mutant::Mutant;
pub use replica::{Acceptance, Effect, Pull, Replica};
