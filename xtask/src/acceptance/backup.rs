//! Runs the full-scale tests of backup and restore. The tests are a debug build, but the programs
//! that they start are optimised: debug builds would take hours, and use memory differently.

use anyhow::Result;

use super::Context;
use crate::{cargo, ci};

/// The module of the tests, which the part `tests` leaves to this one.
pub(super) const MODULE: &str = "backup::acceptance::";

pub(super) fn run(context: &Context<'_>) -> Result<()> {
    let programs = context.optimised_programs()?;
    cargo::run(
        ci::ignored_tests(context.root, &[])?
            .args(["--nocapture", "--test-threads=1", MODULE])
            .env("TESTS_PROGRAMS", programs.directory())
            // The data takes several gigabytes, and the usual directory may be in memory.
            .env("TMPDIR", &context.directory),
    )
}
