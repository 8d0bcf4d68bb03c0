//! Command-line support shared by Kvorum's programs.

#![forbid(unsafe_code)]

pub mod duration;
mod ending;
pub mod endpoint;
mod progress;
mod usage;

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct ReadmeExamples;

pub use ending::{Exit, Failure, Program, one_line, print, verdict};
pub use progress::ProgressLine;
