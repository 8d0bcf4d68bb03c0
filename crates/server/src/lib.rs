#![doc = include_str!("../README.md")]
//! # The path of a request
//!
//! In the order of the files: `session` (or `kv_service`, for a unary call) hands what has come to
//! `shard_loop`, which hands it to the shard and performs its effects: `engine` stores, `peer/lane`
//! carries frames to other nodes, whose `peer/inbound` hands them to their `shard_loop`; the reply
//! leaves through the session's `outbox`.
//!
//! Everything that decides is in `kvorum-node`; nothing here merges a record.

mod accept;
mod admin_service;
mod arrival;
mod batch;
mod bootstrap_settings;
mod bounded_file;
mod call_time;
mod checkup;
mod client_codec;
mod clock;
mod cluster_guard;
pub mod cluster_key;
mod cluster_service;
pub mod config;
mod control_inbox;
mod control_loop;
mod damage;
pub mod data_dir;
pub mod descriptors;
mod disk_pool;
mod disk_room;
mod doubt;
mod dropped_data;
mod duplicate;
pub mod engine;
mod error_text;
mod health;
mod http;
mod identity;
mod keyspaces;
mod kv_service;
mod layout_service;
mod load;
mod mailbox;
mod maintenance_service;
pub mod memory;
mod metrics;
mod outbox;
mod outcome;
mod peer;
mod ports;
mod process;
mod repair;
mod running;
mod server;
mod session;
mod shard_loop;
mod shard_thread;
mod store;
mod store_failure;
mod straying;
mod trace;
mod transfer_rate;
mod transit;
mod verify;
mod watch_status;
mod why;
mod wrong_port;

pub use bootstrap_settings::BootstrapSetting;
pub use config::{Config, Tuning};
pub use server::{Ready, ServerError, run, run_checked, run_tuned};
