//! Batches, streams, the blocking client and the examples, against a fake node that stores data.

mod batches;
mod blocking;
mod examples;
mod rows;
mod store;
