//! The process harness of the acceptance checks, the process tests and `benches/floors`.
//!
//! It links no Kvorum crate, so that `cargo xtask` compiles quickly and can run the programs of any
//! version. It reaches `kvorum-devcluster` through `kvnode dev`.

pub mod process;
