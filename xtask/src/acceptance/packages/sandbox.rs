//! A private, writable view of this machine: an overlay of `/` whose changes stay in memory, with a
//! network of its own that has only loopback. Installing a package there changes nothing outside,
//! the default ports are free, and neither systemd nor a registry can be reached.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::cargo;

/// Runs in the new namespaces, and keeps them alive until its standard input ends.
const SETUP: &str = r#"
cd "$1"
mkdir sandbox
mount -t tmpfs tmpfs sandbox
cd sandbox
mkdir upper work root
mount -t overlay overlay -o lowerdir=/,upperdir=upper,workdir=work root
for path in dev proc sys; do mount --rbind "/$path" "root/$path"; done
mount -t tmpfs tmpfs root/run
mkdir -p "root$1" root/run/outside
mount --bind "$1" "root$1"
ip link set lo up
cd root
pivot_root . run/outside
umount --lazy /run/outside
echo ready
exec cat
"#;

const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

pub(super) struct Sandbox(Child);

impl Sandbox {
    /// `shared` is the only directory that has the same content inside and outside.
    pub(super) fn new(shared: &Path) -> Result<Self> {
        ensure!(
            rustix::process::geteuid().is_root(),
            "this part mounts file systems: run it as root"
        );
        let mut command = Command::new("unshare");
        command.args(["--mount", "--net", "--propagation=private", "sh", "-ec", SETUP, "sh"]);
        command.arg(shared).env("PATH", PATH).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut sandbox = Self(command.spawn().context("cannot start unshare")?);
        let mut line = String::new();
        BufReader::new(sandbox.0.stdout.take().context("it has a pipe")?).read_line(&mut line)?;
        ensure!(
            line == "ready\n",
            "cannot create a private root directory; it needs namespaces, overlayfs and iproute2"
        );
        Ok(sandbox)
    }

    /// A program inside, without the user's environment.
    pub(super) fn command(&self, program: &str) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--mount", "--net", "--target", &self.0.id().to_string(), "--", program]);
        command.env_clear().env("PATH", PATH).env("LC_ALL", "C.UTF-8").stdin(Stdio::null());
        command
    }

    /// Runs a script that must succeed, with `$1` and so on, and returns its trimmed output.
    pub(super) fn shell(&self, script: &str, arguments: &[&Path]) -> Result<String> {
        output(self.command("sh").args(["-ec", script, "sh"]).args(arguments))
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        // This closes its standard input first.
        let _ = self.0.wait();
    }
}

/// The trimmed output of a command that must succeed.
pub(super) fn output(command: &mut Command) -> Result<String> {
    Ok(String::from_utf8(cargo::output(command)?)?.trim().to_owned())
}
