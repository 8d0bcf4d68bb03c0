//! The web console.

mod api;
mod browser;

pub(crate) use api::visitor::Visitor;
