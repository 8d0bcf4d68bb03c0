//! Tests of anti-entropy and of streaming partitions from other replicas.

mod anti_entropy;
mod range_delete;
pub(super) mod streaming;
mod streaming_sources;
mod windows;
