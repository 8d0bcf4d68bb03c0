//! Builds the Debian package from the files in `deploy/debian` and `deploy/systemd`.

mod documents;
mod manual;
mod tree;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use self::tree::Tree;
use crate::cargo::{self, text};
use crate::release::Checkout;

const PROGRAMS: [&str; 2] = ["kvnode", "kvctl"];
const UNITS: [&str; 3] = ["kvnode.service", "kvorum-backup.service", "kvorum-backup.timer"];
const CONFIG: &str = "etc/kvorum/kvnode.toml";
const LOGROTATE: &str = "etc/logrotate.d/kvorum";
/// The project has no mailbox, and the domain `invalid` is reserved.
pub(crate) const MAINTAINER: &str = "The Kvorum authors <packages@kvorum.invalid>";

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Take kvnode and kvctl from this directory instead of a dist build of the working tree.
    #[arg(long, value_name = "DIR")]
    pub(crate) programs: Option<PathBuf>,
    /// Write the package to this directory [default: target/debian]
    #[arg(long, value_name = "DIR")]
    pub(crate) output: Option<PathBuf>,
    /// The Debian revision, which follows the version of kvnode.
    #[arg(long, value_name = "NUMBER", default_value_t = 1)]
    pub(crate) revision: u32,
    /// The package's maintainer.
    #[arg(long, value_name = "NAME <ADDRESS>", default_value = MAINTAINER)]
    pub(crate) maintainer: String,
}

/// Returns the path of the package.
pub(crate) fn build(root: &Path, args: &Args) -> Result<PathBuf> {
    let architecture = text(Command::new("dpkg").arg("--print-architecture"))
        .context("packaging needs Debian or Ubuntu, with the packages dpkg-dev and binutils")?;
    let checkout = Checkout::current(root)?;
    let programs = match &args.programs {
        Some(directory) => directory.clone(),
        None => {
            let packages = PROGRAMS.map(|name| format!("--package={name}"));
            cargo::run(
                checkout.cargo().args(["build", "--profile=dist", "--locked"]).args(packages),
            )?;
            checkout.target.join("dist")
        }
    };
    for name in PROGRAMS {
        ensure!(programs.join(name).is_file(), "{} has no {name}", programs.display());
    }
    let version = text(Command::new(programs.join("kvnode")).arg("--version"))?;
    let version = version.strip_prefix("kvnode ").context("kvnode does not print its version")?;
    // In Debian, only a tilde sorts a pre-release before its release.
    let version = format!("{}-{}", version.replace('-', "~"), args.revision);

    let output = args.output.clone().unwrap_or_else(|| checkout.target.join("debian"));
    fs::create_dir_all(&output).with_context(|| format!("cannot create {}", output.display()))?;
    let work = tempfile::tempdir_in(output.canonicalize()?)?;
    let tree = Tree::new(work.path().join("debian/kvorum"));
    add_programs(&tree, &programs)?;
    let systemd = root.join("deploy/systemd");
    for unit in UNITS {
        tree.copy(&systemd.join(unit), &format!("lib/systemd/system/{unit}"))?;
    }
    // Not in /etc, where it would be readable by everyone when credentials are added.
    tree.copy(&systemd.join("backup.env"), "usr/share/kvorum/backup.env")?;
    let debian = root.join("deploy/debian");
    tree.copy(&debian.join("kvnode.toml"), CONFIG)?;
    tree.copy(&debian.join("logrotate"), LOGROTATE)?;
    tree.copy(&debian.join("lintian-overrides"), "usr/share/lintian/overrides/kvorum")?;
    documents::add(&tree, root, &version, &args.maintainer)?;

    let control = fs::read_to_string(debian.join("control"))?
        .replace("@VERSION@", &version)
        .replace("@ARCHITECTURE@", &architecture)
        .replace("@MAINTAINER@", &args.maintainer)
        .replace("@INSTALLED_SIZE@", &tree.size_kib()?.to_string())
        .replace("@LIBRARIES@", &libraries(&tree, work.path())?);
    tree.write("DEBIAN/md5sums", tree.checksums()?)?;
    tree.write("DEBIAN/control", control)?;
    tree.write("DEBIAN/conffiles", format!("/{CONFIG}\n/{LOGROTATE}\n"))?;
    for script in ["postinst", "prerm", "postrm"] {
        tree.copy(&debian.join(script), &format!("DEBIAN/{script}"))?;
        tree.make_executable(&format!("DEBIAN/{script}"))?;
    }
    tree.normalize_modes()?;

    let package = output.join(format!("kvorum_{version}_{architecture}.deb"));
    let mut dpkg = Command::new("dpkg-deb");
    // Ubuntu's default, zstd, cannot be installed on older Debian releases.
    dpkg.args(["--root-owner-group", "-Zxz", "-z2", "--build"]).arg(tree.path("")).arg(&package);
    cargo::output(&mut dpkg)?;
    Ok(package)
}

/// Adds the stripped programs, and the completions of `kvctl`.
fn add_programs(tree: &Tree, programs: &Path) -> Result<()> {
    fs::create_dir_all(tree.path("usr/bin"))?;
    for name in PROGRAMS {
        let path = format!("usr/bin/{name}");
        let mut strip = Command::new("strip");
        strip.args(["--remove-section=.comment", "-o"]).arg(tree.path(&path));
        cargo::run(strip.arg(programs.join(name)))?;
        tree.make_executable(&path)?;
    }
    for (shell, path) in [
        ("bash", "usr/share/bash-completion/completions/kvctl"),
        ("fish", "usr/share/fish/vendor_completions.d/kvctl.fish"),
        ("zsh", "usr/share/zsh/vendor-completions/_kvctl"),
    ] {
        let mut kvctl = Command::new(programs.join("kvctl"));
        tree.write(path, cargo::output(kvctl.env_clear().args(["completions", shell]))?)?;
    }
    Ok(())
}

/// The packages and versions that provide the programs' shared libraries.
fn libraries(tree: &Tree, work: &Path) -> Result<String> {
    // dpkg-shlibdeps runs only in something that looks like a source package.
    fs::write(work.join("debian/control"), "Source: kvorum\n")?;
    let mut command = Command::new("dpkg-shlibdeps");
    command.current_dir(work).env_remove("LD_LIBRARY_PATH").arg("-O");
    // The installed programs load the distribution's libraries. A compiler from elsewhere can put
    // its own `libgcc_s` first in this machine's search path, and no package provides that.
    let multiarch = text(Command::new("dpkg-architecture").arg("--query=DEB_HOST_MULTIARCH"))?;
    command.arg(format!("-l/lib/{multiarch}"));
    let line = text(command.args(PROGRAMS.map(|name| tree.path("usr/bin").join(name))))?;
    let libraries = line.strip_prefix("shlibs:Depends=");
    Ok(libraries.context("dpkg-shlibdeps found no libraries; link with glibc")?.to_owned())
}
