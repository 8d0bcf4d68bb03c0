//! Gets rustdoc's JSON for the library crates of a workspace, on a stable toolchain.
//!
//! JSON output needs `RUSTC_BOOTSTRAP`. Build scripts watch that variable, so setting it for Cargo
//! would rebuild every dependency. Cargo instead runs this program as its rustdoc, which sets the
//! variable for the real one.

use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;
use std::time::SystemTime;

use anyhow::{Context, Result};
use rustdoc_types::{Crate, FORMAT_VERSION};

use super::Library;
use crate::cargo;
use crate::release::Checkout;

/// Names the real rustdoc while this program acts as its wrapper.
const WRAPPED: &str = "XTASK_WRAPPED_RUSTDOC";

/// Runs rustdoc with this program's arguments, if Cargo started it for that.
pub(crate) fn run_as_wrapper() -> Option<Result<()>> {
    let rustdoc = std::env::var_os(WRAPPED)?;
    Some(cargo::run(json_command(&rustdoc).args(std::env::args_os().skip(1))))
}

pub(super) fn document(checkout: &Checkout) -> Result<Vec<Library>> {
    run(checkout, "--cap-lints=allow")
}

/// Also fails on a warning, such as a broken link, which saves CI a second run of rustdoc.
pub(super) fn document_and_lint(checkout: &Checkout) -> Result<Vec<Library>> {
    run(checkout, "--deny=warnings")
}

fn run(checkout: &Checkout, lints: &str) -> Result<Vec<Library>> {
    let metadata = cargo::metadata(&checkout.source)?;
    // Cargo judges freshness by the HTML files. A flag that always differs makes it run rustdoc.
    let unique = SystemTime::UNIX_EPOCH.elapsed()?.as_nanos();
    cargo::run(
        checkout
            .cargo()
            .args(["doc", "--quiet", "--workspace", "--lib", "--no-deps", "--locked"])
            .arg(metadata.public_features())
            .env(WRAPPED, std::env::var_os("RUSTDOC").unwrap_or_else(|| "rustdoc".into()))
            .env("RUSTDOC", std::env::current_exe()?)
            .env("RUSTDOCFLAGS", format!("{lints} --cfg=run_{unique}")),
    )?;
    let mut libraries = Vec::new();
    for package in metadata.packages {
        if let Some(name) = package.published_library() {
            let docs = read(&checkout.target.join(format!("doc/{name}.json")))?;
            libraries.push(Library { name, docs, features: package.features });
        }
    }
    Ok(libraries)
}

pub(super) fn json_command(rustdoc: &OsStr) -> Command {
    let mut command = Command::new(rustdoc);
    command.env("RUSTC_BOOTSTRAP", "1");
    command.args(["-Zunstable-options", "--output-format=json"]);
    command
}

/// Accepts any format version that still parses: most new versions change parts that are unused.
pub(super) fn read(path: &Path) -> Result<Crate> {
    let json = std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    serde_json::from_slice(&json).with_context(|| {
        format!(
            "cannot parse {} as rustdoc JSON of version {FORMAT_VERSION}; update the dependency \
             `rustdoc-types` to the `format_version` at the end of that file",
            path.display()
        )
    })
}
