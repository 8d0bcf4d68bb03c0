//! Tests of the public API: safety against a model, and serialization.

mod checked;
mod model;
#[cfg(feature = "serde")]
mod serialization;
