//! `kvctl status`, `node list`, `hints`, `verify` and `version`.

use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_cli::{Failure, ProgressLine, one_line};
use kvorum_client::{CacheStats, Client, Hints, Status, Unanswered};
use kvorum_inspect::internal::cluster::version::{self, NodeVersion, Versions};
use kvorum_inspect::internal::cluster::{hints, verify};
use kvorum_inspect::internal::{advice, status};

use crate::KVCTL;
use crate::cluster::centres::fetch_majority_warning;
use crate::output::{print, print_json, quoted, size, supports_colour};
use crate::target::Target;

pub(crate) async fn status(target: &Target, wide: bool) -> Result<(), Failure> {
    let status = target.client.admin().status().await;
    let mut status = status.map_err(|error| Failure::of("get the status", &error))?;
    if status.status.members.windows(2).any(|pair| pair[0].dc != pair[1].dc) {
        status.status.warnings.extend(fetch_majority_warning(target).await);
    }
    let width = if wide { usize::MAX } else { status::WIDTH };
    let impact = fetch_impact(target, &status.status).await;
    let caches = fetch_caches(&target.client).await;
    if target.wants_json() {
        status.status.warnings.splice(..0, impact);
        let Some(caches) = caches else { return print_json(&status) };
        let mut document = serde_json::json!(status);
        document["caches"] = serde_json::json!(caches);
        print_json(&document)
    } else {
        let caches = caches.unwrap_or_default();
        print(status::screen(&status, impact.as_deref(), caches, width, supports_colour()))
    }
}

pub(crate) async fn list(target: &Target, only_names: bool) -> Result<(), Failure> {
    let report = target.client.admin().status().await;
    let status = report.map_err(|error| Failure::of("list the nodes", &error))?.status;
    let names = status.members.iter().map(|member| &member.name);
    match (target.wants_json(), only_names) {
        (true, true) => print_json(&names.collect::<Vec<_>>()),
        (true, false) => print_json(&serde_json::json!({ "nodes": status.members })),
        (false, true) => print(names.map(|name| one_line(name) + "\n").collect::<String>()),
        (false, false) => print(status::node_table(&status, supports_colour())),
    }
}

/// Says how many partitions have no quorum, if any.
async fn fetch_impact(target: &Target, status: &Status) -> Option<String> {
    if status.warnings.is_empty() && status.members.iter().all(|member| member.state == "up") {
        return None;
    }
    let mut problems = target.client.admin().health().await.ok()?.problems.into_iter();
    problems.find(|problem| problem.kind == "no_quorum").map(|problem| problem.message)
}

/// The statistics of the keyspaces with a size limit, by name. These take a request to every
/// member, so only a cluster with a limit is asked. Status must work in a broken cluster too, so a
/// failure only leaves them out.
async fn fetch_caches(client: &Client) -> Option<BTreeMap<String, CacheStats>> {
    let keyspaces = client.admin().keyspaces().await.ok()?.keyspaces;
    keyspaces.iter().find(|keyspace| keyspace.cache.max_size_bytes > Some(0))?;
    let all = client.stats(Duration::ZERO).await.ok()?.keyspaces.into_iter();
    Some(all.filter_map(|keyspace| Some((keyspace.name, keyspace.cache?))).collect())
}

pub(crate) async fn hints(target: &Target) -> Result<(), Failure> {
    let hints = target.client.hints().await;
    let mut hints = hints.map_err(|error| Failure::of("get the hints", &error))?;
    if hints.unanswered.iter().any(advice::is_out_of_reach) {
        add_totals(target, &mut hints).await;
    }
    for member in &hints.unanswered {
        KVCTL.complain(&hints::unresponsive_note(member));
    }
    let failure = hints::unresponsive_failure(&hints.unanswered);
    let shown = if target.wants_json() { print_json(&hints) } else { print(hints::text(&hints)) };
    shown.and(failure.map_or(Ok(()), Err))
}

/// Asks the endpoint about the members that are out of reach. Its statistics have only totals,
/// which are the whole answer for a member without hints.
async fn add_totals(target: &Target, hints: &mut Hints) {
    let Ok(stats) = target.client.stats(Duration::ZERO).await else { return };
    for node in stats.members {
        let name = node.member.name;
        let is_missing = |other: &Unanswered| other.name == name && advice::is_out_of_reach(other);
        let Some(index) = hints.unanswered.iter().position(is_missing) else { continue };
        let Some(gauges) = node.gauges else { continue };
        if gauges.hints == 0 {
            // The cause may be a wrong address, which the operator must still hear of.
            let error = hints.unanswered.remove(index).error;
            let name = quoted(name.as_bytes());
            KVCTL.complain(&format!("note: {name} holds no hints, but is out of reach: {error}"));
            hints.answered += 1;
        } else {
            let total = format!("{} ({})", gauges.hints, size(gauges.hint_bytes));
            KVCTL.complain(&format!("note: hints on {}: {total}", quoted(name.as_bytes())));
        }
    }
}

pub(crate) async fn verify(target: &Target) -> Result<(), Failure> {
    // The total is unknown until the nodes have started.
    let line = ProgressLine::new(KVCTL, None);
    let shown = line.clone();
    let progress = move |read, of| shown.say(|| format!("{} of {}", size(read), size(of)));
    let report = target.client.verify(progress).await;
    line.clear();
    let report = report.map_err(|error| Failure::of("verify the data", &error))?;
    for member in &report.unanswered {
        KVCTL.complain(&verify::unresponsive_note(member));
    }
    let failure = verify::failure(&report);
    let printed =
        if target.wants_json() { print_json(&report) } else { print(verify::text(&report)) };
    printed.and(failure.map_or(Ok(()), Err))
}

pub(crate) async fn version(target: &Target) -> Result<(), Failure> {
    let (node, failure) = match target.client.admin().status().await {
        Ok(report) => {
            let status = report.status;
            if report.is_unoptimised {
                let name = &status.answered_by;
                KVCTL.complain(&format!(
                    "note: {name} is an unoptimised build; for production and benchmarks, build \
                     it with --release"
                ));
            }
            (Some(NodeVersion { name: status.answered_by, version: status.version }), Ok(()))
        }
        Err(error) => (None, Err(Failure::of("get the node's version", &error))),
    };
    let versions = Versions { kvctl: env!("CARGO_PKG_VERSION"), node };
    if target.wants_json() {
        print_json(&versions)?;
    } else {
        print(version::text(&versions))?;
    }
    failure
}
