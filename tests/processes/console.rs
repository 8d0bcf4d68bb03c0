//! The web console.

mod api;
