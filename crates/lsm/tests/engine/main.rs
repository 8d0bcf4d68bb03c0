//! Black-box tests of the whole engine: against a model, with crashes and disk faults, and with
//! many threads.

mod aside;
mod bits;
mod crash;
mod faults;
mod features;
mod lost_ends;
mod model;
mod support;
mod threads;
