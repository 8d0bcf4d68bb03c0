//! A client for programs without an async runtime. Requires the feature `blocking`.
//!
//! ```no_run
//! use kvorum_client::blocking::Client;
//! use kvorum_client::{Config, ScanOptions};
//!
//! let client = Client::connect(Config::new(["127.0.0.1:7400"]))?;
//! client.put("user:1", "Ada")?;
//! for row in client.scan_rows(ScanOptions::new().prefix("user:")) {
//!     println!("{:?}", row?.key);
//! }
//! # Ok::<(), kvorum_client::Error>(())
//! ```
//!
//! A client has one background thread, which keeps its connections and the topology up to date
//! between calls. The thread ends when the last clone, scan, watch and lock is dropped.
//!
//! # Panics
//! Every call that waits for the cluster panics in an async task of tokio, whose thread it would
//! block. Use the [asynchronous client](crate::Client) there, or `tokio::task::spawn_blocking`.
//! Dropping a client is safe anywhere.

mod client;
mod lock;
mod rows;
mod runtime;
mod watch;

pub use client::Client;
pub use lock::Lock;
pub use rows::Rows;
pub use watch::Watch;
