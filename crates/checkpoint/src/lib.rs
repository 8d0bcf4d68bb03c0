#![doc = include_str!("../README.md")]
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod marks;
mod message;
mod replica;

pub use marks::Marks;
pub use message::Message;
pub use replica::{Effect, Pull, Replica, Round};
