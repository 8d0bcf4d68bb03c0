//! Other programs as clients of a node: stock gRPC, HTTP and Python.

mod protocols;
pub(crate) mod python;
