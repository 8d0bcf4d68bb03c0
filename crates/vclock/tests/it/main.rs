//! Tests of the public API: known histories, and all short ones against a model.

mod doomstone;
mod dynamo_history;
mod exhaustive;
mod sibling_explosion;
mod traits;
