//! The web console.

mod api;
#[cfg(feature = "slow")]
mod browser;

pub(crate) use api::visitor::Visitor;
