//! Tests of the public API, and an exhaustive model of a group.

mod encodings;
mod lineage;
mod model;
mod quorums;
