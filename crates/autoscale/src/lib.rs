#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod autoscaler;
mod departures;
mod plan;
mod policy;

pub use autoscaler::{Autoscaler, UnusableStatus};
pub use policy::{Decision, Policy};
