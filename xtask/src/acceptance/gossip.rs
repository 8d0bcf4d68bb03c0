//! Runs the example `member` of `kvorum-tokio` as containers would: each member in a network
//! namespace, on a wildcard address, and with one seed by name.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

use super::Context;
use crate::cluster::network::{Host, Network};
use crate::process::{self, Process, retry};
use crate::release::Checkout;
use crate::{cargo, step};

const PORT: u16 = 7946;
const SEED: &str = "seed.example";
/// Gives a program private files for name lookups, so that it asks no name server.
const WITH_PRIVATE_NAMES: &str = "mount --bind hosts /etc/hosts && \
    mount --bind nsswitch.conf /etc/nsswitch.conf && exec \"$0\"";

/// The program of the members, and the directory with their files.
struct Launcher<'a> {
    program: PathBuf,
    directory: &'a Path,
}

pub(super) fn run(context: &Context<'_>) -> Result<()> {
    let checkout = Checkout::current(context.root)?;
    let build = ["build", "--locked", "--package=kvorum-tokio", "--example=member"];
    cargo::run(checkout.cargo().args(build))?;
    let directory = &context.directory;
    let launcher = Launcher { program: checkout.target.join("debug/examples/member"), directory };
    fs::write(directory.join("nsswitch.conf"), "hosts: files\n")?;
    fs::write(directory.join("hosts"), "")?;
    fs::write(directory.join("right.key"), [1; 32])?;
    fs::write(directory.join("wrong.key"), [2; 32])?;

    let network = Network::new(5)?;
    let hosts = &network.nodes;
    let address = |host: usize| format!("{}:{PORT}", hosts[host].address);
    let up = |name: &str, host: usize| format!("{name} at {} is up", address(host));
    let point_seed_at = |host: usize| {
        // Writing in place keeps the file that the members have mounted.
        fs::write(directory.join("hosts"), format!("{} {SEED}\n", hosts[host].address))
    };

    // The first member has no seed, so only its first peer can show it its own address.
    let mut a = launcher.start(&hosts[0], "a", &[("SEEDS", "")])?;
    let b = launcher.start(&hosts[1], "b", &[])?;
    let c = launcher.start(&hosts[2], "c", &[("ADVERTISE", &address(2))])?;
    step("a seed whose name appears late", || {
        wait_for(&b, &format!("cannot look up the seed {SEED}:{PORT}"))?;
        point_seed_at(0)?;
        let group = [up("a", 0), up("b", 1), up("c", 2)].join("; ");
        [&a, &b, &c].into_iter().try_for_each(|member| wait_for(member, &group))
    })?;

    step("a wrong key", || {
        let stranger = launcher.start(&hosts[3], "stranger", &[("KEY_FILE", "wrong.key")])?;
        wait_for(&stranger, &format!("{} has another key", address(0)))?;
        wait_for(&a, &format!("{} has another key", address(3)))?;
        ensure!(!a.output()?.contains("stranger"), "a member with another key has joined");
        Ok(())
    })?;

    step("a socket on loopback", || {
        let misplaced = launcher.start(&hosts[3], "misplaced", &[("BIND", "127.0.0.1:0")])?;
        wait_for(&misplaced, &format!("cannot send to {}", address(0)))
    })?;

    step("a seed that restarts at another address", || {
        a.kill();
        wait_for(&b, &format!("a at {} is down", address(0)))?;
        point_seed_at(4)?;
        // Its only seed is itself, so the others must find it by looking the name up again.
        let restarted = launcher.start(&hosts[4], "a", &[])?;
        let group = [up("a", 4), up("b", 1), up("c", 2)].join("; ");
        [&restarted, &b, &c].into_iter().try_for_each(|member| wait_for(member, &group))
    })
}

impl Launcher<'_> {
    /// Starts a member with the settings that all share, and these `overrides`.
    fn start(&self, host: &Host, name: &str, overrides: &[(&str, &str)]) -> Result<Process> {
        let mut command = process::command(Path::new("unshare"));
        command.args(["--mount", "sh", "-c", WITH_PRIVATE_NAMES]).arg(&self.program);
        command.current_dir(self.directory).env_remove("ADVERTISE");
        command.env("NAME", name).env("KEY_FILE", "right.key");
        command.env("BIND", format!("0.0.0.0:{PORT}")).env("SEEDS", format!("{SEED}:{PORT}"));
        command.envs(overrides.iter().copied());
        host.run(|| Process::start(&mut command, &self.directory.join(name)))
    }
}

/// Waits until a member's current view, which is its last line, contains this text.
fn wait_for(member: &Process, text: &str) -> Result<()> {
    retry(&format!("a member to print {text:?}"), || {
        let output = member.output()?;
        let view = output.lines().last().unwrap_or_default();
        ensure!(view.contains(text), "its last line is {view:?}");
        Ok(())
    })
}
