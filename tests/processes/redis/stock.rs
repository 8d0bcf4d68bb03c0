//! Unchanged third-party clients, applications and proxies, while nodes fail.

mod acceptance;
mod haproxy;
mod web;
