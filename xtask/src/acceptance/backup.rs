//! Runs the full-scale tests of backup and restore. The tests are a debug build, but the programs
//! that they start are optimised: debug builds would take hours, and use memory differently.

use anyhow::Result;

use super::Context;
use crate::cargo;
use crate::process::Programs;
use crate::release::Checkout;

/// The module of the tests, which the part `tests` leaves to this one.
pub(super) const MODULE: &str = "backup::acceptance::";

pub(super) fn run(context: &Context<'_>) -> Result<()> {
    let programs = match &context.args.new_programs {
        Some(directory) => Programs::in_directory(directory)?,
        None => Programs::build_release(&Checkout::current(context.root)?)?,
    };
    cargo::run(
        cargo::command(context.root)
            .args(["test", "--workspace", "--locked", "--test", "processes", "--"])
            .args(["--ignored", "--nocapture", "--test-threads=1", MODULE])
            .env("TESTS_PROGRAMS", programs.directory())
            // The data takes several gigabytes, and the usual directory may be in memory.
            .env("TMPDIR", &context.directory),
    )
}
