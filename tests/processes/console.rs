//! The web console.

mod api;
mod browser;
