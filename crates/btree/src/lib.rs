#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod edit;
mod node;
mod pages;
mod path;
mod scan;
mod search;
mod tree;

pub use edit::Edit;
pub use pages::{Memory, Pages, Space, verify};
pub use tree::{Location, Position, Tree};

/// A record whose key and value exceed this size has a page to itself.
pub const LARGE_RECORD_BYTES: usize = node::LEAF_BYTES;

/// Why an operation has failed. Discard the pages that it has written, and its [`Space`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A page is missing or malformed, or contradicts its parent.
    #[error("a page of the tree is missing or corrupt")]
    Corrupt,
    /// The [`Pages`] cannot be read or written now.
    #[error("a page of the tree is unavailable")]
    Unavailable,
    /// Edits overlap, are out of order, or lie beyond the end.
    #[error("the edits overlap, are out of order, or lie beyond the end of the tree")]
    InvalidEdit,
    /// All page numbers are in use.
    #[error("all page numbers are in use")]
    Full,
}
