//! Tests of the public API, and a randomized model of a journal on three replicas.

mod large;
mod limits;
mod model;
mod stored;
