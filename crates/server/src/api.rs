//! The entry point for every protocol. A front end presents a client's [`Credentials`] to the
//! [`Gate`], and calls with the resulting [`Principal`] and `kvorum-node` types. Requests are
//! authenticated and authorised here and nowhere else.

mod action;
pub(crate) mod admin;
mod audit;
pub(crate) mod data;
pub(crate) mod database;
#[cfg(test)]
mod fixtures;
mod gate;
mod identity;
mod observer;
mod principal;
mod redis_usage;
mod refusal;
mod server_access;
pub(crate) mod watch;

pub(crate) use action::{Action, Right};
pub(crate) use audit::{AuditLog, DropCause};
pub(crate) use gate::Gate;
pub(crate) use identity::{Bearer, Credentials, Method, Origin};
pub(crate) use observer::{Listeners, Observer, OpenClient};
pub(crate) use principal::Principal;
pub(crate) use redis_usage::{CommandStats, Incompatibility, Lookups, RedisCounters, RedisUsage};
pub(crate) use refusal::{Refusal, RefusalKind};
pub(crate) use server_access::ServerAccess;
