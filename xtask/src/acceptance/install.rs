//! Installs the programs as users do, from their packages and from Git, and runs the quick start.

mod quick_start;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use toml::{Table, toml};

use super::Context;
use crate::archives::{self, Files};
use crate::process::{NAMES, Programs};
use crate::release::{self, Checkout};
use crate::{cargo, step, verify};

/// Runs Cargo with the chosen profile and target directory.
struct Installer {
    checkout: Checkout,
    /// A configuration file with the workspace's profile `dev`, which packages do not have.
    profile: PathBuf,
    is_dev: bool,
}

pub(super) fn run(context: &Context<'_>) -> Result<()> {
    let Context { root, args, directory } = context;
    quick_start::require_tools()?;
    let metadata = cargo::metadata(root)?;
    let installer = Installer {
        checkout: verify::checkout(root, &metadata, args.target_dir.as_deref())?,
        profile: directory.join("profile.toml"),
        is_dev: args.dev,
    };
    let profile = metadata.unoptimised_profile(root)?;
    fs::write(&installer.profile, toml::to_string(&toml! { [profile] dev = profile })?)?;
    let commit = release::abbreviated(root, "HEAD")?;

    step("package", || installer.package())?;
    step("install from the packages", || {
        let packages = archives::read(&installer.checkout.target.join("package"), &metadata)?;
        let prefix = directory.join("packages");
        installer.install_packages(&packages, &prefix)?;
        quick_start::run(root, &Programs::in_directory(&prefix.join("bin"))?, &prefix)
    })?;
    step(&format!("install commit {commit} from Git"), || {
        let (url, prefix) = (format!("file://{}", root.display()), directory.join("git"));
        cargo::run(installer.install(&prefix).args(["--git", &url]).args(NAMES))?;
        quick_start::run(root, &Programs::in_directory(&prefix.join("bin"))?, &prefix)
    })
}

impl Installer {
    /// Packages every crate and builds it from its package. A warning is a failure.
    fn package(&self) -> Result<()> {
        let mut command = self.cargo("package");
        command.args(["--workspace", "--locked", "--allow-dirty"]);
        let warnings = cargo::warnings(&mut command)?;
        crate::report("`cargo package` printed warnings", &warnings)
    }

    fn install_packages(&self, packages: &BTreeMap<String, Files>, prefix: &Path) -> Result<()> {
        // Outside the repository, where no workspace or configuration applies.
        let sources = tempfile::tempdir()?;
        archives::unpack(packages, sources.path())?;
        for name in NAMES {
            let (source, config) = (sources.path().join(name), sources.path().join("patches.toml"));
            fs::write(&config, toml::to_string(&patches(name, packages, sources.path())?)?)?;
            // Points the packaged lock file at the patches, and keeps all other versions.
            let mut update = self.cargo("update");
            cargo::run(
                update.current_dir(&source).arg("--workspace").arg("--config").arg(&config),
            )?;
            let mut install = self.install(prefix);
            install.current_dir(&source).args(["--path", "."]).arg("--config").arg(&config);
            cargo::run(&mut install)?;
        }
        Ok(())
    }

    fn install(&self, prefix: &Path) -> Command {
        let mut command = self.cargo("install");
        command.args(["--locked", "--root"]).arg(prefix).args(self.is_dev.then_some("--debug"));
        command
    }

    fn cargo(&self, task: &str) -> Command {
        let mut command = self.checkout.cargo();
        command.arg(task).arg("--config").arg(&self.profile).env("CARGO_INCREMENTAL", "0");
        command
    }
}

/// The configuration that takes the libraries in the lock file of `program` from their packages in
/// `directory`, instead of from crates.io.
fn patches(program: &str, packages: &BTreeMap<String, Files>, directory: &Path) -> Result<Table> {
    let lock = packages.get(program).and_then(|files| files.get(Path::new("Cargo.lock")));
    let lock: Table =
        toml::from_slice(lock.with_context(|| format!("{program} has no packaged lock file"))?)?;
    let locked = lock.get("package").and_then(toml::Value::as_array).into_iter().flatten();
    let mut patches = Table::new();
    for name in locked.filter_map(|package| package.get("name")?.as_str()) {
        if name != program && packages.contains_key(name) {
            let path = directory.join(name).display().to_string();
            patches.insert(name.to_owned(), toml! { path = path }.into());
        }
    }
    Ok(toml! { [patch] crates-io = patches })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exactly_the_own_libraries_of_a_program_are_patched() {
        let lock = "package = [{ name = 'app' }, { name = 'used' }, { name = 'serde' }]";
        let files = archives::files(&[("Cargo.lock", lock)]);
        let packages =
            ["app", "used", "unused"].map(|name| (name.to_owned(), files.clone())).into();
        assert_eq!(
            patches("app", &packages, Path::new("/unpacked")).unwrap(),
            toml! { patch.crates-io.used.path = "/unpacked/used" }
        );
    }
}
