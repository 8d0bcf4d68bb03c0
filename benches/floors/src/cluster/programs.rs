//! The programs of one build of Kvorum.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::compare::program;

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
