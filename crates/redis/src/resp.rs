//! The Redis serialisation protocol, versions 2 and 3, from the server's side.

mod encode;
mod inline;
mod parser;
#[cfg(test)]
mod tests;

pub use encode::encode;
pub use parser::{Limits, ParseError, Parser, Request};

/// A version of the protocol. A connection starts with version 2, and `HELLO` changes it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Protocol {
    /// RESP2.
    #[default]
    Resp2,
    /// RESP3.
    Resp3,
}
