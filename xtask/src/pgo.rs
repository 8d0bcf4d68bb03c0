//! Builds `kvnode` with profile-guided optimisation (PGO): once with counters, and after a training
//! run again with their profile. A profile fits only one source and compiler, so none is committed.

mod training;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::cargo::{self, text};
use crate::release::Checkout;
use crate::step;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The program that merges profiles [default: that of rustup's llvm-tools, or on the PATH]
    #[arg(long, value_name = "FILE")]
    llvm_profdata: Option<PathBuf>,
}

/// Returns a directory with the optimised `kvnode`, and release builds of the other programs.
pub(crate) fn build(root: &Path, args: &Args) -> Result<PathBuf> {
    let profdata = find_profdata(root, args)?;
    let checkout = Checkout::current(root)?;
    let clients = checkout.build_optimised_programs()?;
    let output = checkout.target.join("pgo");
    let (run, profile) = (output.join("training"), output.join("kvnode.profdata"));
    if run.exists() {
        fs::remove_dir_all(&run).with_context(|| format!("cannot remove {}", run.display()))?;
    }
    let counters = run.join("counters");
    fs::create_dir_all(&counters).with_context(|| format!("cannot create {}", run.display()))?;

    let instrumented = build_kvnode(root, &output, "generate", &counters)?;
    step("training", || training::run(&instrumented, &clients, &run))?;
    cargo::run(Command::new(profdata).arg("merge").arg("-o").arg(&profile).arg(&counters))?;
    fs::remove_dir_all(&run)?;
    let optimised = build_kvnode(root, &output, "use", &profile)?;

    let [kvctl, kvbench] = ["kvctl", "kvbench"].map(|name| clients.directory().join(name));
    for program in [optimised, kvctl, kvbench] {
        let copy = output.join(program.file_name().context("a program has a name")?);
        fs::copy(&program, &copy).with_context(|| format!("cannot write {}", copy.display()))?;
    }
    Ok(output)
}

/// Builds with `-Cprofile-STAGE=PROFILE`, and returns the path of the program.
fn build_kvnode(root: &Path, output: &Path, stage: &str, profile: &Path) -> Result<PathBuf> {
    let host = text(rustc(root).args(["--print", "host-tuple"]))?;
    let checkout = Checkout { source: root.to_owned(), target: output.join(stage) };
    let own_flag = format!("-Cprofile-{stage}={}", profile.display());
    let user_flags = std::env::var("RUSTFLAGS").unwrap_or_default();
    let flags: Vec<_> = user_flags.split_whitespace().chain([own_flag.as_str()]).collect();
    let mut build = checkout.cargo();
    // With an explicit target, the flags do not apply to build scripts and macros.
    build.args(["build", "--profile=dist", "--locked", "--package=kvnode", "--target", &host]);
    cargo::run(build.env("CARGO_ENCODED_RUSTFLAGS", flags.join("\x1f")))?;
    Ok(checkout.target.join(host).join("dist/kvnode"))
}

/// Fails unless it has the compiler's LLVM version, because the format of profiles changes.
fn find_profdata(root: &Path, args: &Args) -> Result<PathBuf> {
    let compiler = text(rustc(root).arg("-vV"))?;
    let wanted = llvm_major(&compiler).context("rustc does not print its LLVM version")?;
    let libraries = text(rustc(root).args(["--print", "target-libdir"]))?;
    let of_rustup = Path::new(&libraries).with_file_name("bin").join("llvm-profdata");
    let default = if of_rustup.is_file() { of_rustup } else { "llvm-profdata".into() };
    let program = args.llvm_profdata.clone().unwrap_or(default);
    let remedy = format!(
        "run `rustup component add llvm-tools`, or pass --llvm-profdata from LLVM {wanted}"
    );
    let version = text(Command::new(&program).args(["merge", "--version"]))
        .with_context(|| format!("cannot run {}; {remedy}", program.display()))?;
    ensure!(
        llvm_major(&version) == Some(wanted),
        "{} does not have the compiler's LLVM version; {remedy}",
        program.display()
    );
    Ok(program)
}

fn rustc(root: &Path) -> Command {
    let mut command = Command::new(std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()));
    command.current_dir(root);
    command
}

fn llvm_major(version: &str) -> Option<u32> {
    let (_, rest) = version.split_once("LLVM version")?;
    rest.trim_start_matches([':', ' ']).split('.').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_llvm_version_is_read_from_the_compiler_and_from_llvm_tools() {
        assert_eq!(llvm_major("release: 1.95.0\nLLVM version: 22.1.2"), Some(22));
        assert_eq!(llvm_major("LLVM (http://llvm.org/):\n  LLVM version 22.1.2-rust\n"), Some(22));
        assert_eq!(llvm_major("Debian LLVM version 14.0.6\n"), Some(14));
        assert_eq!(llvm_major("llvm-profdata: Unknown command!"), None);
    }
}
