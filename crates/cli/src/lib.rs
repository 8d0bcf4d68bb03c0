//! Command-line support shared by Kvorum's programs.

#![forbid(unsafe_code)]

pub mod cluster_id;
#[cfg(feature = "program")]
pub mod context;
#[cfg(feature = "program")]
mod credentials;
pub mod duration;
pub mod endpoint;
mod exit;
#[doc(hidden)]
pub mod internal;
#[cfg(feature = "program")]
mod progress;
pub mod signals;
#[cfg(feature = "program")]
mod slips;
#[cfg(feature = "program")]
mod usage;

#[cfg(all(doctest, feature = "program"))]
#[doc = include_str!("../README.md")]
struct ReadmeExamples;

#[cfg(feature = "program")]
pub use credentials::CredentialArgs;
pub use exit::{Exit, Failure, Program, one_line, print, verdict};
#[cfg(feature = "program")]
pub use progress::ProgressLine;
