//! Checks that the programs which a released commit showed its users compile with the working tree.
//!
//! It checks types, and runs nothing. `sources` finds the programs, and `libraries` the compiled
//! crates, which are those of the tests. So after the tests it builds nothing.

mod libraries;
mod sources;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::archives;
use crate::cargo;
use crate::release::Checkout;

pub(crate) fn check(root: &Path, commit: &str) -> Result<()> {
    let released = Checkout::of(root, commit)?;
    let metadata = cargo::metadata(root)?;
    // Only a crate that still exists can be exempt, so the programs of a deleted one fail.
    let internal: BTreeSet<&str> = metadata
        .packages
        .iter()
        .filter(|package| !package.is_public_library())
        .map(|package| cargo::short_name(&package.name))
        .collect();
    let sources = sources::find(&archives::read_tree(&released.source)?, &internal);

    let directory = released.target.join("docs");
    archives::mirror(&sources.extracted, &directory)?;
    let examples = sources.examples.iter().map(|path| released.source.join(path));
    let blocks = sources.with_extension("rs").map(|path| directory.join(path));
    let rust: Vec<PathBuf> = examples.chain(blocks).collect();
    ensure!(!rust.is_empty(), "commit {commit} has no Rust programs");
    let libraries = libraries::rustc_arguments(root)?;
    let mut broken = Vec::new();
    for program in &rust {
        if !compiles(program, &libraries)? {
            broken.push(program.display().to_string());
        }
    }
    let heading = format!("programs of commit {commit} that do not compile; restore what they use");
    crate::report(&heading, &broken)?;

    let python: Vec<&Path> = sources.with_extension("py").collect();
    check_python(root, &directory, &python)
        .with_context(|| format!("cannot confirm the Python programs of commit {commit}"))?;
    println!("{} Rust and {} Python programs of commit {commit} compile", rust.len(), python.len());
    Ok(())
}

/// Whether the program passes the compiler's checks. The compiler prints its errors.
fn compiles(program: &Path, libraries: &[String]) -> Result<bool> {
    let output = tempfile::tempdir()?;
    let mut rustc = Command::new(std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()));
    rustc.args(["--edition=2024", "--crate-name=program", "--emit=metadata", "--cap-lints=allow"]);
    rustc.args(libraries).arg("--out-dir").arg(output.path()).arg(program);
    Ok(rustc.status().context("cannot start rustc")?.success())
}

/// Runs mypy on the programs, with the working tree's package.
fn check_python(root: &Path, directory: &Path, programs: &[&Path]) -> Result<()> {
    if programs.is_empty() {
        return Ok(());
    }
    let mut mypy = Command::new("python3");
    mypy.current_dir(directory).env("MYPYPATH", root.join("clients/python/src"));
    mypy.args(["-m", "mypy", "--cache-dir=/dev/null", "--follow-imports=silent"]);
    // The docs annotate no types, and do not test for `None` where they have just written the key.
    mypy.args(["--check-untyped-defs", "--no-strict-optional"]);
    cargo::run(mypy.args(programs))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_program_fails_once_its_library_renames_a_function() {
        let work = tempfile::tempdir().unwrap();
        let directory = work.path();
        fs::write(directory.join("main.rs"), "fn main() { client::put_many(); }").unwrap();
        let libraries = [format!("--extern=client={}/libclient.rlib", directory.display())];
        for (function, is_intact) in [("put_many", true), ("put_all", false)] {
            fs::write(directory.join("client.rs"), format!("pub fn {function}() {{}}")).unwrap();
            let mut rustc = Command::new("rustc");
            cargo::run(rustc.current_dir(directory).args(["--crate-type=lib", "client.rs"]))
                .unwrap();
            assert_eq!(compiles(&directory.join("main.rs"), &libraries).unwrap(), is_intact);
        }
    }
}
