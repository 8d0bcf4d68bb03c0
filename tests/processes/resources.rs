//! Limits on memory, file descriptors, request sizes and load, and malformed input.

pub(crate) mod descriptors;
mod hostile;
mod limits;
mod machine;
mod memory;
mod overload;
mod request_limits;
