//! Runs the full-scale test of moving in from Redis and out again, with optimised programs.

use anyhow::Result;

use super::Context;

/// The module of the test, which the part `tests` leaves to this one.
pub(super) const MODULE: &str = "follow::acceptance::";

pub(super) fn run(context: &Context<'_>) -> Result<()> {
    context.run_measuring_tests(MODULE)
}
