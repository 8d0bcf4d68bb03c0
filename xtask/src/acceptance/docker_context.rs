//! Runs the commands of the image's stage `source` on a copy of the build context, with this
//! machine's toolchain. buildah makes the copy, so that a real builder interprets `.dockerignore`.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};

use super::Context;
use crate::cargo;
use crate::release::Checkout;

const BUILD: &str = "build --profile dist --locked --package kvnode --package kvctl";

pub(super) fn run(context: &Context<'_>) -> Result<()> {
    let Context { root, args, directory } = context;
    let dockerfile = fs::read_to_string(root.join("deploy/docker/Dockerfile"))?;
    ensure!(dockerfile.contains(BUILD), "the Dockerfile does not run `cargo {BUILD}`");

    let source = directory.join("source");
    let recipe = directory.join("Dockerfile");
    fs::write(&recipe, "FROM scratch\nCOPY . /\n")?;
    let state = tempfile::tempdir()?;
    let mut buildah = Command::new("buildah");
    buildah.args(["--storage-driver=vfs", "--root"]).arg(directory.join("images"));
    buildah.arg("--runroot").arg(state.path()).args(["build", "--isolation=chroot", "--file"]);
    cargo::output(buildah.arg(recipe).arg("--output").arg(&source).arg(root))?;
    ensure!(!source.join("target").exists(), "the context contains build output");

    let target = match &args.target_dir {
        Some(target) => std::path::absolute(target)?,
        None => Checkout::current(root)?.target.join("verify"),
    };
    let checkout = Checkout { source, target };
    let programs = if args.dev {
        // With the features of the whole workspace, for which the libraries are already compiled.
        checkout.build_programs()?.directory().to_owned()
    } else {
        cargo::run(checkout.cargo().args(BUILD.split(' ')))?;
        checkout.target.join("dist")
    };
    let mut rootfs = Command::new(checkout.source.join("deploy/docker/rootfs.sh"));
    cargo::run(rootfs.arg(programs).arg(directory.join("rootfs")))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Prints the matches of a pattern, except for the build folders of Cargo projects.
    const SOURCES: &str = r#"for path in $0; do
        [[ ! -e $path || $path == */target && -e $path/../Cargo.toml ]] || echo "$path"
    done"#;

    #[test]
    fn no_pattern_takes_a_source_file_out_of_an_admitted_folder() {
        let root = crate::root().unwrap();
        let patterns = fs::read_to_string(root.join(".dockerignore")).unwrap();
        let excludes = |line: &&str| !["", "*"].contains(line) && !line.starts_with(['#', '!']);
        for pattern in patterns.lines().filter(excludes) {
            let mut bash = Command::new("bash");
            bash.current_dir(&root).args(["-O", "globstar", "-c", SOURCES, pattern]);
            let files = cargo::text(&mut bash).unwrap();
            assert_eq!(files, "", "{pattern} keeps these out of the image's build");
        }
    }
}
