//! `kvctl autoscale`: polls the members' states and load, and runs the operator's commands to start
//! and stop nodes. It never blocks on the cluster: each poll decides from the current status.

mod log;

use std::process::Stdio;
use std::time::{Duration, Instant};

use clap::Args;
use kvorum_autoscale::{Autoscaler, Decision, Policy};
use kvorum_cli::{Exit, Failure, duration};
use kvorum_client::{NodeChange, Problem, Status};
use kvorum_inspect::internal::cluster::autoscale::Action;
use tokio::process::Command;

use crate::output::print;
use crate::target::Target;
use log::Log;

/// The poll interval is `--for`, clamped to these bounds.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
const MAX_INTERVAL: Duration = Duration::from_secs(5);
/// Commands that run longer than this are reported.
const SLOW_COMMAND: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
pub(crate) struct AutoscaleArgs {
    /// Minimum number of nodes
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    min: u16,
    /// Maximum number of nodes
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    max: u16,
    /// Shell command that starts a new node
    #[arg(long, value_name = "COMMAND", required_unless_present = "dry_run")]
    add: Option<String>,
    /// Shell command that stops the decommissioned node named in $KVORUM_NODE
    #[arg(long, value_name = "COMMAND", required_unless_present = "dry_run")]
    remove: Option<String>,
    /// Queueing delay at which a node counts as busy
    #[arg(long, value_name = "DURATION", default_value = "5ms")]
    #[arg(value_parser = duration::parse_positive)]
    queue: Duration,
    /// Disk usage, in percent, at which a node counts as busy
    #[arg(long, value_name = "PERCENT", default_value_t = 75)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=100))]
    disk: u32,
    /// Operations per second at which a node counts as busy
    #[arg(long, value_name = "N")]
    operations: Option<u64>,
    /// How long nodes must stay busy or idle before the cluster is scaled
    #[arg(long = "for", value_name = "DURATION", default_value = "1m")]
    #[arg(value_parser = duration::parse_positive)]
    sustained_for: Duration,
    /// Time to wait after a change before scaling again
    #[arg(long, value_name = "DURATION", default_value = "5m")]
    #[arg(value_parser = duration::parse_positive)]
    cooldown: Duration,
    /// Only print the decisions; --add and --remove are not required
    #[arg(long)]
    dry_run: bool,
}

pub(crate) async fn run(target: &Target, args: AutoscaleArgs) -> Result<(), Failure> {
    if args.min > args.max {
        return Err(Failure::new(Exit::Usage, "--min is greater than --max".to_owned()));
    }
    let mut policy = Policy::new(args.min.into(), args.max.into());
    policy.queue = args.queue;
    policy.disk_percent = args.disk;
    policy.operations = args.operations;
    policy.sustained_for = args.sustained_for;
    policy.cooldown = args.cooldown;
    if args.dry_run && !target.wants_json() {
        print(b"dry run: no changes are made, but cooldowns still apply\n")?;
    }
    let interval = args.sustained_for.clamp(MIN_INTERVAL, MAX_INTERVAL);
    let mut scaler = Scaler {
        target,
        commands: args.add.as_deref().zip(args.remove.as_deref()).filter(|_| !args.dry_run),
        autoscaler: Autoscaler::new(policy),
        log: Log::new(target.wants_json(), args.dry_run),
        started: Instant::now(),
    };
    loop {
        match target.client.admin().status().await {
            Ok(report) => scaler.poll(&report.status).await?,
            Err(error) if error.is_denied() => {
                return Err(Failure::of("look at the nodes", &error));
            }
            Err(error) => scaler.log.failure(None, Failure::of("look at the nodes", &error))?,
        }
        tokio::time::sleep(interval).await;
    }
}

/// State of the polling loop. Its methods fail only if the output cannot be written.
struct Scaler<'a> {
    target: &'a Target,
    /// `--add` and `--remove`; `None` in a dry run.
    commands: Option<(&'a str, &'a str)>,
    autoscaler: Autoscaler,
    log: Log,
    started: Instant,
}

impl Scaler<'_> {
    async fn poll(&mut self, status: &Status) -> Result<(), Failure> {
        let to_stop = match self.autoscaler.observe(self.started.elapsed(), status) {
            Ok(names) => names,
            Err(why) => return self.log.event(Action::Wait, None, &why.to_string()),
        };
        if to_stop.is_empty() {
            return self.scale(status).await;
        }
        for name in &to_stop {
            self.log.event(Action::Remove, Some(name), "it is decommissioned and holds no data")?;
            if let Some((_, remove)) = self.commands {
                self.call(remove, Some(name)).await?;
            }
        }
        self.autoscaler.start_cooldown(self.started.elapsed());
        Ok(())
    }

    async fn scale(&mut self, status: &Status) -> Result<(), Failure> {
        let problems = self.check_health().await;
        if let Some(name) = self.autoscaler.wanted_plan(status) {
            let leave = NodeChange::Leave { names: vec![name.to_owned()], force: false };
            let planned = self.target.client.plan_nodes(leave).await;
            self.autoscaler.observe_plan(status, name, planned.map_err(|error| error.to_string()));
        }
        match self.autoscaler.decide(self.started.elapsed(), status, &problems) {
            Decision::Wait(why) => return self.log.event(Action::Wait, None, &why),
            Decision::Add(why) => {
                self.log.event(Action::Add, None, &why)?;
                let is_started = match self.commands {
                    Some((add, _)) => self.call(add, None).await?,
                    None => false,
                };
                if !is_started {
                    self.autoscaler.add_failed();
                }
            }
            Decision::Decommission { name, reason: why } => {
                self.log.event(Action::Decommission, Some(&name), &why)?;
                if self.commands.is_some() {
                    self.decommission(status, &name).await?;
                }
            }
        }
        self.autoscaler.start_cooldown(self.started.elapsed());
        Ok(())
    }

    /// Passes on the cluster's hotspots, and returns its problems, as far as the node reports them.
    async fn check_health(&mut self) -> Vec<Problem> {
        let Ok(health) = self.target.client.admin().health().await else { return Vec::new() };
        let mut hot_keys = Vec::new();
        if health.hotspots.iter().any(|hotspot| !hotspot.is_data) {
            hot_keys = self.target.client.hot_keys().await.map_or_default(|hot| hot.keys);
        }
        self.autoscaler.observe_hotspots(&health.hotspots, &hot_keys);
        health.problems
    }

    async fn decommission(&mut self, status: &Status, name: &str) -> Result<(), Failure> {
        self.autoscaler.decommission_requested(self.started.elapsed(), status, name);
        let leave = NodeChange::Leave { names: vec![name.to_owned()], force: false };
        match self.target.client.change_nodes(leave).await {
            Ok(layout) => {
                self.autoscaler.decommission_accepted(status, name, layout.epoch);
                Ok(())
            }
            Err(error) => {
                self.log.failure(Some(name), Failure::of(&format!("decommission {name}"), &error))
            }
        }
    }

    /// Runs one of the operator's commands, and returns whether it succeeded.
    async fn call(&mut self, command: &str, node: Option<&str>) -> Result<bool, Failure> {
        let mut shell = Command::new("sh");
        shell.arg("-c").arg(command).stdin(Stdio::null());
        if self.target.wants_json() {
            shell.stdout(std::io::stderr());
        }
        if let Some(node) = node {
            shell.env("KVORUM_NODE", node);
        }
        let mut running = std::pin::pin!(shell.status());
        let ended = match tokio::time::timeout(SLOW_COMMAND, &mut running).await {
            Ok(ended) => ended,
            Err(_) => {
                let why = format!("`{command}` is still running; nothing is decided until it ends");
                self.log.event(Action::Wait, node, &why)?;
                running.await
            }
        };
        let error = match ended {
            Ok(ended) if ended.success() => return Ok(true),
            Ok(ended) => format!("`{command}` has failed: {ended}"),
            Err(error) => format!("cannot run `{command}`: {error}"),
        };
        let remedy = node.map(|node| format!("; it is not retried, so stop {node} yourself"));
        self.log.event(Action::Error, node, &(error + &remedy.unwrap_or_default()))?;
        Ok(false)
    }
}

#[cfg(test)]
mod tests {
    use crate::args::{self, Command};

    #[test]
    fn for_and_cooldown_have_defaults() {
        for (flags, seconds) in [("", (60, 300)), ("--for 2s --cooldown 3s", (2, 3))] {
            let line = format!("kvctl autoscale --min 1 --max 2 --dry-run {flags}");
            let parsed = args::parse(line.split_whitespace().map(Into::into)).unwrap();
            let Command::Autoscale(args) = parsed.command else { panic!("{line}") };
            assert_eq!((args.sustained_for.as_secs(), args.cooldown.as_secs()), seconds, "{line}");
        }
    }
}
