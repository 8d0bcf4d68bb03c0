//! The Redis port.

#![allow(dead_code)]
