//! A Kvorum cluster as processes on one machine.
//!
//! - [`Directory`] assigns names, ports and files to [`Node`]s, and adds nodes later.
//! - [`Cluster`] starts, supervises and stops them as child processes.
//! - [`Secrets`] are the certificates, key and token of a secure cluster.
//! - [`FaultInjector`] finds them from another process, to kill, pause and restart them.

#![forbid(unsafe_code)]

mod add;
mod cluster;
mod directory;
mod error;
mod faults;
mod node;
mod processes;
mod readiness;
mod secrets;
mod shell;

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct ReadmeExamples;

pub use add::joins_by_itself;
pub use cluster::{Cluster, Event};
pub use directory::Directory;
pub use error::Error;
pub use faults::{FaultInjector, Paused};
pub use node::Node;
pub use secrets::Secrets;
pub use shell::shell_command;
