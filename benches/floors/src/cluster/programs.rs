//! The programs of one build of Kvorum.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

/// The paths of the programs.
#[derive(Debug)]
pub(crate) struct Programs {
    pub(crate) kvnode: PathBuf,
    pub(crate) kvctl: PathBuf,
    pub(crate) kvbench: PathBuf,
}

impl Programs {
    /// Finds the programs in `directory`, or else in `target/release`.
    pub(crate) fn find(directory: Option<&Path>) -> Result<Programs> {
        let find = |name| {
            let path = program(name, directory.map(|it| it.join(name)).as_deref()).ok();
            path.filter(|path| path.is_file()).with_context(|| {
                format!(
                    "there is no {name} in {}: build it with `cargo build --release --workspace \
                     --bins`, or pass the directory that holds it",
                    directory.unwrap_or(Path::new("target/release")).display()
                )
            })
        };
        Ok(Programs { kvnode: find("kvnode")?, kvctl: find("kvctl")?, kvbench: find("kvbench")? })
    }
}

/// The path of a workspace binary: `given`, or else the one in `target/release`.
pub(crate) fn program(name: &str, given: Option<&Path>) -> Result<PathBuf> {
    if let Some(given) = given {
        return Ok(given.to_owned());
    }
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let places =
        [PathBuf::from("target/release").join(name), workspace.join("target/release").join(name)];
    let Some(found) = places.into_iter().find(|place| place.is_file()) else {
        bail!(
            "{name} is not in target/release: build it with `cargo build --release --bin {name}`, \
             or pass --{name}"
        );
    };
    Ok(found)
}
