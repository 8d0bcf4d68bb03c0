//! The steps of CI, in an order in which each reuses what the earlier ones compiled.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use tempfile::NamedTempFile;

use crate::acceptance::long;
use crate::process::OwnedChild;
use crate::{cargo, columns, crates, examples, layers, links, purity, release, step};

/// The crates whose test binary `it` has `test = false`, because it needs optimisation.
const SIMULATED: [&str; 2] = ["kvorum-sim", "kvorum-gossip"];
/// The ignored tests that CI leaves out: acceptance checks and benchmarks.
pub(crate) const NOT_IN_CI: [&str; 3] =
    ["--skip=acceptance::", "--skip=speed::", "--skip=::measure_"];
/// Names the file of the Redis compatibility suite, which is not part of this project.
const REDIS_SUITE: &str = "KVORUM_TEST_REDIS_SUITE";

pub(crate) fn run(root: &Path) -> Result<()> {
    step("format", || cargo(root, &["fmt", "--all", "--check"], &[]))?;
    step("layers", || layers::check(root))?;
    step("purity", || purity::check(root))?;
    step("columns", || columns::check(root))?;
    step("links", || links::check(root))?;
    step("crates", || crates::check(root))?;
    // They run in virtual time, so they can use the CPU that the other steps leave idle.
    let simulating = Background::start(simulations(root, &[]).args(NOT_IN_CI).args(long::skips()))?;
    step("clippy", || {
        // `--all-targets` omits those with `test = false`.
        ["--all-targets", "--test=it"].into_iter().try_for_each(|targets| {
            cargo::run(everything(root, "clippy")?.args([targets, "--", "-D", "warnings"]))
        })
    })?;
    step("docs", || lint_docs(root))?;
    let skip_log = NamedTempFile::new()?;
    let run = |command: &mut Command| run_tests(command.env("TESTS_SKIP_LOG", skip_log.path()));
    // Naming `--lib` adds the unit tests of `lsm`, and leaves out the doc tests.
    step("default tests", || run(tests(root)?.args(["--lib", "--tests"])))?;
    step("doc tests", || run(tests(root)?.arg("--doc")))?;
    step("released programs", || examples::released::check(root, release::LATEST))?;
    step("ignored tests", || {
        let mut command = ignored_tests(root, &[])?;
        skip_missing_suite(&mut command);
        run(command.args(NOT_IN_CI).args(long::skips()))
    })?;
    step("simulations", || simulating.finish())?;
    let skipped = std::fs::read_to_string(skip_log.path())?;
    let count = skipped.lines().count();
    println!("{skipped}tests skipped for lack of a privilege or kernel feature: {count}");
    Ok(())
}

/// If process tests fail, repeats their messages at the end of the output.
fn run_tests(command: &mut Command) -> Result<()> {
    let panic_log = NamedTempFile::new()?;
    let result = cargo::run(command.env("TESTS_PANIC_LOG", panic_log.path()));
    if result.is_err() {
        print!("{}", std::fs::read_to_string(panic_log.path())?);
    }
    result
}

/// Fails on a warning of rustdoc, such as a broken link.
fn lint_docs(root: &Path) -> Result<()> {
    let mut command = cargo::command(root);
    command.args(["doc", "--quiet", "--workspace", "--lib", "--no-deps", "--locked"]);
    command.arg(cargo::metadata(root)?.public_features());
    cargo::run(command.env("RUSTDOCFLAGS", "--deny=warnings"))
}

fn skip_missing_suite(tests: &mut Command) {
    if std::env::var_os(REDIS_SUITE).is_none() {
        println!("the Redis compatibility test does not run: {REDIS_SUITE} is not set");
        tests.arg("--skip=redis::compatibility::");
    }
}

/// A command that runs at the lowest priority, and whose output is printed when it has ended.
struct Background {
    child: OwnedChild,
    output: NamedTempFile,
}

impl Background {
    fn start(command: &Command) -> Result<Self> {
        let output = NamedTempFile::new()?;
        let mut nice = Command::new("nice");
        nice.args(["-n", "19"]).arg(command.get_program()).args(command.get_args());
        nice.current_dir(command.get_current_dir().unwrap_or(Path::new(".")));
        nice.stdout(output.as_file().try_clone()?).stderr(output.as_file().try_clone()?);
        let child = OwnedChild::spawn(&mut nice)?;
        Ok(Self { child, output })
    }

    fn finish(mut self) -> Result<()> {
        let status = self.child.wait()?;
        print!("{}", std::fs::read_to_string(self.output.path())?);
        ensure!(status.success(), "the command ended with {status}");
        Ok(())
    }
}

/// The command that runs the ignored tests of all crates but the `excluded` ones. Further arguments
/// go to the test binaries.
pub(crate) fn ignored_tests(root: &Path, excluded: &[&str]) -> Result<Command> {
    let mut command = tests(root)?;
    command.args(excluded.iter().map(|name| format!("--exclude={name}")));
    // Most of these wait for timeouts, and they run on a machine that does nothing else.
    command.env("TESTS_NODES_PER_CORE", "7");
    command.args(["--lib", "--tests", "--", "--ignored"]);
    Ok(command)
}

/// Like [`ignored_tests`], for all process tests. The caller sets `TESTS_PROGRAMS`.
pub(crate) fn process_tests(root: &Path) -> Result<Command> {
    let mut command = everything(root, "test")?;
    command.args(["--test=processes", "--", "--include-ignored"]);
    skip_missing_suite(&mut command);
    Ok(command)
}

/// Like [`ignored_tests`], for all tests in the binary `it` of the [`SIMULATED`] and the `added`
/// crates, optimised.
pub(crate) fn simulations(root: &Path, added: &[&str]) -> Command {
    let mut command = cargo::command(root);
    command.args(["test", "--profile=simulation", "--all-features", "--locked", "--test=it"]);
    command.args(SIMULATED.iter().chain(added).map(|name| format!("--package={name}")));
    command.args(["--no-fail-fast", "--", "--include-ignored"]);
    command
}

/// The argument for tests that each keep a CPU busy.
pub(crate) fn one_thread_per_cpu() -> String {
    format!("--test-threads={}", std::thread::available_parallelism().map_or(1, usize::from))
}

/// The command that runs the tests. Left to themselves, the process tests would build the programs
/// with the default features.
fn tests(root: &Path) -> Result<Command> {
    const VARIABLE: &str = "TESTS_PROGRAMS";
    let mut command = everything(root, "test")?;
    if std::env::var_os(VARIABLE).is_none() {
        command.env(VARIABLE, programs(root)?);
    }
    Ok(command)
}

/// Builds the programs from the same libraries as the tests, and returns their directory.
fn programs(root: &Path) -> Result<PathBuf> {
    let programs = crate::process::NAMES.map(|name| format!("--bin={name}"));
    cargo::run(everything(root, "build")?.arg("--tests").args(programs))?;
    Ok(cargo::metadata(root)?.target_directory.join("debug"))
}

/// A Cargo command with the one selection that clippy and all tests use. Another would compile the
/// libraries again.
pub(crate) fn everything(root: &Path, task: &str) -> Result<Command> {
    let mut command = cargo::command(root);
    command.args([task, "--workspace", "--locked"]).arg(cargo::metadata(root)?.tested_features());
    Ok(command)
}
