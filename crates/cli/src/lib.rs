//! Command-line support shared by Kvorum's programs.

#![forbid(unsafe_code)]

mod credentials;
pub mod duration;
pub mod endpoint;
mod exit;
#[doc(hidden)]
pub mod internal;
mod progress;
mod slips;
mod usage;

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct ReadmeExamples;

pub use credentials::CredentialArgs;
pub use exit::{Exit, Failure, Program, one_line, print, verdict};
pub use progress::ProgressLine;
