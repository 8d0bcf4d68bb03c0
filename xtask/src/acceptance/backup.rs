//! Runs the full-scale tests of backup and restore. The tests are a debug build, but the programs
//! that they start are optimised: debug builds would take hours, and use memory differently.

use anyhow::Result;

use super::Context;

/// The module of the tests, which the part `tests` leaves to this one.
pub(super) const MODULE: &str = "backup::acceptance::";

pub(super) fn run(context: &Context<'_>) -> Result<()> {
    context.run_measuring_tests(MODULE)
}
