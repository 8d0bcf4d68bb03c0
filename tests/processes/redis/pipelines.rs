//! The Redis protocol: pipelines.
