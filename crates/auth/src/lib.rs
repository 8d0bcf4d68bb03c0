#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod change;
mod error;
mod import;
mod key_file;
mod limits;
mod pattern;
mod policy;
pub mod rate;
mod rights;
mod security;
mod token;
mod user;

pub use change::{Change, Circumstances};
pub use error::{AuthError, SecurityError};
pub use import::Import;
pub use key_file::{KeyFileError, parse_cluster_keys};
pub use limits::RateLimits;
pub use pattern::Pattern;
pub use policy::Policy;
pub use rights::{Access, Grant, Rights};
pub use security::{
    MAX_AUDITED, MAX_GRANTS, MAX_GRANTS_PER_USER, MAX_TOKENS, MAX_TOKENS_PER_USER, MAX_USERS,
    Security,
};
pub use token::{Token, TokenId, TokenRecord};
pub use user::{ANONYMOUS, CLUSTER_KEY_USER, User};

/// The maximum length of the name of a user or a keyspace, in bytes.
pub const MAX_NAME_BYTES: usize = 64;
