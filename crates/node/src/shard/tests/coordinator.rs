//! Tests of the coordination of client requests.

mod attempt;
mod behind;
mod causal;
mod conversion;
mod data_centres;
mod defaults;
mod forward;
mod gaps;
mod get;
mod issuer;
mod late_nodes;
mod put;
mod read_repair;
mod remint;
mod scan;
mod sloppy;
mod why;
mod why_hints;
