//! `kvctl keyspace alter --replication`: starts and watches a change of a keyspace's replicas,
//! which the nodes carry out.

use std::time::{Duration, Instant};

use kvorum_bulk::is_transient;
use kvorum_cli::Failure;
use kvorum_client::{Error, Keyspace, ReplicateOptions, ReplicationChange, ReplicationProgress};
use kvorum_inspect::internal::keyspace::failure;
use kvorum_inspect::internal::keyspace::replication::{forecast, progress};
use tokio::time::sleep;

use super::args::AlterArgs;
use super::phases::PhaseReporter;
use crate::KVCTL;
use crate::cluster::centres::warn_of_majority;
use crate::output::{ask, quoted};
use crate::target::Target;

/// For how long a change with an unknown outcome is submitted again: enough for a node to restart.
/// The change is idempotent.
const RESUBMISSION_PERIOD: Duration = Duration::from_secs(60);
const RESUBMISSION_PAUSE: Duration = Duration::from_millis(200);

/// Returns the keyspace once the old copies are deleted.
pub(super) async fn run(
    target: &Target,
    args: &AlterArgs,
    replication: &str,
) -> Result<Keyspace, Failure> {
    let name = quoted(args.name.as_bytes());
    let refused = |error: Error| failure("alter", &args.name, &error);
    let options = ReplicateOptions::new().force(args.force);
    let plan = target.client.admin().plan_replication(&args.name, replication, options).await;
    let mut change = plan.map_err(refused)?;
    if change.is_complete() {
        KVCTL.complain(&format!("{name} already has replication {}", change.keyspace.replication));
    } else {
        if change.is_in_progress() {
            KVCTL.complain(&format!("{name} is already getting this replication"));
        } else {
            confirm(target, args, replication, &change).await?;
            let options = options.may_reject_writes(change.rejects_writes);
            change = submit(target, &args.name, replication, options).await.map_err(refused)?;
        }
        let finished = watch(target, &args.name, &change).await;
        change =
            finished.map_err(|error| Failure::of(&format!("wait for keyspace {name}"), &error))?;
        KVCTL.complain("note: the bytes of deleted copies stay on disk until `kvctl compact`");
        warn_of_majority(target, &change.keyspace).await;
    }
    for warning in &change.warnings {
        KVCTL.complain(&format!("warning: {warning}"));
    }
    Ok(change.keyspace)
}

/// Says what the change interrupts, and asks if that is anything.
async fn confirm(
    target: &Target,
    args: &AlterArgs,
    replication: &str,
    plan: &ReplicationChange,
) -> Result<(), Failure> {
    let name = quoted(args.name.as_bytes());
    for line in forecast(&name, plan) {
        KVCTL.complain(&line);
    }
    if !plan.rejects_writes {
        return Ok(());
    }
    let question = format!("copy keyspace {name} to the replicas of replication {replication}?");
    ask::require(target, args.yes, question, "nothing was altered").await
}

async fn submit(
    target: &Target,
    name: &str,
    replication: &str,
    options: ReplicateOptions,
) -> Result<ReplicationChange, Error> {
    let submit_once = || target.client.admin().replicate_keyspace(name, replication, options);
    let unknown = match submit_once().await {
        Err(error @ Error::Indeterminate { .. }) => error,
        result => return result,
    };
    let deadline = Instant::now() + RESUBMISSION_PERIOD;
    while Instant::now() < deadline {
        sleep(RESUBMISSION_PAUSE).await;
        match submit_once().await {
            Err(error) if is_transient(&error) => {}
            result => return result,
        }
    }
    // The later failures do not show that the first attempt has had no effect.
    Err(unknown)
}

async fn watch(
    target: &Target,
    name: &str,
    change: &ReplicationChange,
) -> Result<ReplicationChange, Error> {
    let mut note = "note: the change continues if kvctl stops".to_owned();
    if change.progress.as_ref().is_some_and(|progress| progress.conversion.is_some()) {
        note += &format!("; `kvctl keyspace convert {name} --abort` ends the copy");
    }
    KVCTL.complain(&note);
    let mut reporter = PhaseReporter::new();
    let show = |state: &ReplicationProgress| {
        let phase = state.conversion.as_ref().map_or(&state.phase, |copy| &copy.phase);
        reporter.show(phase, || progress(state));
    };
    let finished = target.client.admin().wait_for_replication(change, show).await;
    reporter.finish();
    finished
}
