#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod csv;
mod elements;
mod error;
mod expiry;
mod format;
mod jsonl;
mod key_list;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod laws;
mod limits;
mod lines;
mod partial;
mod read;
mod record;
mod stream;
#[cfg(test)]
mod testing;
mod tsv;
mod write;

pub use csv::{BadSeparator, Separator};
pub use elements::Elements;
pub use error::Error;
pub use format::{Format, OutputFormat};
pub use key_list::read_key_list;
pub use kvorum_textfile::{Encoding, Position};
pub use partial::{Checkpoint, PartialFile, make_private};
pub use read::{BadLine, Entry, ReadOptions, Reader};
pub use record::{Expiry, Part, Record, Value};
pub use write::{Loss, add_bom_if_ambiguous, write_tsv_key};
