//! The entry point for every protocol. A front end presents a client's credentials to the
//! [`Gate`], and calls with the resulting [`Principal`] and `kvorum-node` types. Requests are
//! authenticated and authorised here and nowhere else.

mod action;
pub(crate) mod admin;
mod audit;
pub(crate) mod data;
#[cfg(test)]
mod fixtures;
mod gate;
mod host;
mod identity;
pub(crate) mod keyspaces;
mod observer;
mod principal;
pub(crate) mod quotas;
pub(crate) mod ranges;
mod refusal;
mod request;
mod server_access;
mod voucher;
pub(crate) mod watch;

pub(crate) use action::Action;
pub(crate) use audit::{AuditLog, DropCause};
pub(crate) use gate::Gate;
pub(crate) use host::ProtocolHost;
pub(crate) use identity::Method;
pub(crate) use observer::{Listeners, Observer, OpenClient};
pub(crate) use principal::Principal;
pub(crate) use voucher::{Verified, Voucher};
