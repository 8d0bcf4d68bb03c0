//! Tests of anti-entropy and of streaming partitions from other replicas.

mod anti_entropy;
pub(super) mod streaming;
mod streaming_sources;
