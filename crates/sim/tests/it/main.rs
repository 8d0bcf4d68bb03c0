//! Whole runs of the simulation: clean ones, and broken ones that must be found out.

mod agreement;
mod causality;
mod common;
mod consistency;
mod doubt;
mod expiry;
mod growth;
mod handoff;
mod mistakes;
mod repair;
mod retries;
mod simulation;
