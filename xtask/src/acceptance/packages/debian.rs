//! Installs, upgrades, removes and purges the Debian package, and checks its systemd units.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};

use super::sandbox::Sandbox;
use crate::acceptance::Context;
use crate::package;
use crate::process::{Process, Programs, retry};

const UNIT: &str = "/lib/systemd/system/kvnode.service";
const BACKUP_UNIT: &str = "/lib/systemd/system/kvorum-backup.service";
const BACKUP_TIMER: &str = "/lib/systemd/system/kvorum-backup.timer";
const BACKUP_ENABLED: &str = "/etc/systemd/system/timers.target.wants/kvorum-backup.timer";
const CONFIG: &str = "/etc/kvorum/kvnode.toml";
const ENABLED: &str = "/etc/systemd/system/multi-user.target.wants/kvnode.service";

/// Makes the maintainer scripts believe that systemd runs, and records what they ask of it.
const RECORD_SYSTEMCTL: &str = r#"
mkdir -p /run/systemd/system
rm -f /usr/sbin/policy-rc.d
mv "$(command -v systemctl)" /usr/bin/systemctl.real
printf '#!/bin/sh\necho "$*" >>/run/systemctl.log\n' >/usr/bin/systemctl
chmod +x /usr/bin/systemctl
"#;

const ROTATE: &str = "
install -d -o kvorum -g kvorum -m 0750 /var/log/kvorum
log=$(grep -o '/var/log/[a-z./]*' /etc/kvorum/kvnode.toml)
echo {} | install -o kvorum -g kvorum -m 0600 /dev/stdin $log
logrotate --force /etc/logrotate.d/kvorum
test -s $log.1
grep -x 'reload kvnode.service' /run/systemctl.log
";

pub(super) fn check(context: &Context<'_>, sandbox: &Sandbox, programs: &Programs) -> Result<()> {
    let sh = |script: &str| sandbox.shell(script, &[]);
    ensure!(
        sh("dpkg-query --show kvorum || test -e /etc/kvorum || test -e /var/lib/kvorum").is_err(),
        "Kvorum is installed on this machine, or has left its data; use another machine"
    );
    let (first, second) = (build(context, programs, 1)?, build(context, programs, 2)?);
    sandbox.shell(r#"lintian --fail-on error,warning "$1""#, &[&first])?;
    sh(RECORD_SYSTEMCTL)?;

    let (_, requests) = dpkg(sandbox, "--install", &first)?;
    ensure!(requests.is_empty(), "the installation asked systemd to {requests:?}");
    sh(&format!("test ! -L {ENABLED}")).context("the installation enabled the node")?;
    sh(&format!("test ! -L {BACKUP_ENABLED}")).context("the installation enabled backups")?;
    check_units(sandbox)?;
    super::check_notices(&sh("cd /usr/share/doc/kvorum; test -s rust-library.html; zcat third*")?)?;
    sh(ROTATE).context("logrotate does not rotate the audit log and reload the node")?;
    sh(&format!("echo 'name = \"edited\"' >>{CONFIG}; systemctl.real --root=/ enable kvnode"))?;
    let node = start_unit(context, sandbox)?;
    retry("the node to store a key", || sh("kvctl put greeting hello"))?;
    println!("installed: the node is neither started nor enabled; its command stores a key");
    check_backup(sandbox)?;

    let ensure_kept = || {
        let value = retry("the node to serve the key", || sh("kvctl get greeting"))?;
        ensure!(value == "hello", "the key has the value {value:?}");
        ensure!(sh("kvctl status")?.contains("edited"), "the node has lost its settings");
        sh(&format!("test -L {ENABLED}")).context("the node is no longer enabled")
    };
    let (_, requests) = dpkg(sandbox, "--install", &second)?;
    ensure!(requests.is_empty(), "the upgrade asked systemd to {requests:?}");
    node.stop()?;
    let node = start_unit(context, sandbox)?;
    ensure_kept().context("after the upgrade")?;
    node.stop()?;
    println!("upgraded: the node is not restarted; settings and data are kept");

    let (_, requests) = dpkg(sandbox, "--remove", Path::new("kvorum"))?;
    ensure!(requests == ["stop"], "the removal asked systemd to {requests:?}");
    sh(&format!("test ! -e /usr/bin/kvnode; test ! -e {UNIT}"))?;
    dpkg(sandbox, "--install", &second)?;
    let node = start_unit(context, sandbox)?;
    ensure_kept().context("after a removal and another installation")?;
    node.stop()?;
    println!("removed: the node is stopped; settings and data are kept");

    let list_data = "find /var/lib/kvorum -type f -user kvorum -exec cksum {} + | sort";
    let data = sh(list_data)?;
    let (said, _) = dpkg(sandbox, "--purge", Path::new("kvorum"))?;
    ensure!(!data.is_empty() && sh(list_data)? == data, "the purge changed the data");
    ensure!(said.contains("/var/lib/kvorum is kept"), "the purge is silent about the data: {said}");
    sh(&format!("test ! -e /etc/kvorum; test ! -L {ENABLED}")).context("the purge left files")?;
    sh(&format!("test ! -L {BACKUP_ENABLED}")).context("the purge left the timer enabled")?;
    sh("ls /var/lib/kvorum-backup/backups/*.manifest").context("the purge removed a backup")?;
    println!("purged: the settings are gone; the data is kept");
    Ok(())
}

fn build(context: &Context<'_>, programs: &Programs, revision: u32) -> Result<PathBuf> {
    let args = package::Args {
        programs: Some(programs.directory().to_owned()),
        output: Some(context.directory.clone()),
        revision,
        maintainer: package::MAINTAINER.to_owned(),
    };
    package::build(context.root, &args)
}

/// Returns dpkg's output, and the `systemctl` commands that would have changed the node's state.
fn dpkg(sandbox: &Sandbox, action: &str, package: &Path) -> Result<(String, Vec<String>)> {
    let script = format!(r#": >/run/systemctl.log; dpkg {action} "$1" 2>&1"#);
    let said = sandbox.shell(&script, &[package])?;
    let log = sandbox.shell("cat /run/systemctl.log", &[])?;
    let changes = ["start", "restart", "stop", "enable", "disable", "preset"];
    let words = log.split_whitespace().filter(|word| changes.iter().any(|it| word.ends_with(it)));
    Ok((said, words.map(str::to_owned).collect()))
}

fn check_units(sandbox: &Sandbox) -> Result<()> {
    // It exits with 0 after a warning, such as one about a misspelt key.
    let verify =
        format!("systemd-analyze verify --man=no {UNIT} {BACKUP_UNIT} {BACKUP_TIMER} 2>&1");
    let warnings = sandbox.shell(&verify, &[])?;
    ensure!(warnings.is_empty(), "systemd-analyze verify: {warnings}");
    for unit in [UNIT, BACKUP_UNIT] {
        // The threshold is an exposure of 2.0, on a scale up to 10.
        let security = format!("systemd-analyze security --offline=true --threshold=20 {unit}");
        println!("{}", sandbox.shell(&security, &[])?.lines().last().unwrap_or_default());
    }
    Ok(())
}

/// Enables the timer, and runs the commands of its unit with the packaged settings, as its user.
fn check_backup(sandbox: &Sandbox) -> Result<()> {
    let script = format!(
        "systemctl.real --root=/ enable kvorum-backup.timer; test -L {BACKUP_ENABLED}
        install -d -o kvorum -g kvorum -m 0750 /var/lib/kvorum-backup
        set -a; . /usr/share/kvorum/backup.env
        sed -n 's/^ExecStart=//p' {BACKUP_UNIT} |
            setpriv --reuid kvorum --regid kvorum --init-groups --no-new-privs sh -e
        kvctl backup export /var/lib/kvorum-backup"
    );
    let output = sandbox.shell(&script, &[])?;
    ensure!(output.contains(r#""key":"greeting""#), "the backup lacks the key: {output}");
    println!("backed up: the timer can be enabled; its commands save the key");
    Ok(())
}

/// Starts the command of the installed unit, as its user and in its directory.
fn start_unit(context: &Context<'_>, sandbox: &Sandbox) -> Result<Process> {
    let unit = sandbox.shell(&format!("cat {UNIT}"), &[])?;
    let setting = |key: &str| {
        let value = unit.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
        value.with_context(|| format!("the unit has no {key}"))
    };
    let mut command = sandbox.command("setpriv");
    command.args(["--reuid", setting("User")?, "--regid", setting("Group")?]);
    command.args(["--init-groups", "--no-new-privs", "--bounding-set=-all"]);
    command.args(["env", "--chdir", setting("WorkingDirectory")?]);
    Process::start(command.args(setting("ExecStart")?.split(' ')), &context.directory.join("unit"))
}
