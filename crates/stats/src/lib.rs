#![doc = include_str!("../README.md")]
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod distribution;
mod histogram;
mod history;
mod summary;
mod windows;

pub use distribution::Distribution;
pub use histogram::Histogram;
pub use history::History;
pub use summary::{Entry, Summary};
pub use windows::Windows;
