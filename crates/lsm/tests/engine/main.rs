//! Black-box tests of the whole engine: against a model, with crashes and disk faults, and with
//! many threads.

mod bits;
mod crash;
mod directory;
mod faults;
mod features;
mod large;
mod lost_writes;
mod model;
mod pages;
mod quarantine;
mod refusals;
mod space;
mod support;
mod threads;
mod torn_tails;
mod values;
