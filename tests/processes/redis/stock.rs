//! Unchanged third-party clients, applications and proxies, while nodes fail.

mod haproxy;
mod web;
