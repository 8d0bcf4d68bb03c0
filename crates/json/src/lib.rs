#![doc = include_str!("../README.md")]
#![doc(hidden)]

mod input;
mod number;
mod value;

pub use input::{
    Action, Condition, Operation, Test, Transaction, count_items, parse_batch, parse_transaction,
    parse_version,
};
pub use number::parse_integer;
pub use value::{Shown, value_fields};
