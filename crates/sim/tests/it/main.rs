//! Whole simulation runs: correct clusters must pass, and injected bugs must be detected.

mod agreement;
mod causality;
mod common;
mod consistency;
mod cursors;
mod defaults;
mod expiry;
mod gc;
mod gray;
mod growth;
mod handoff;
mod journal;
mod placement;
mod recovery;
mod repair;
mod retries;
mod seeds;
mod simulation;
mod strong;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
