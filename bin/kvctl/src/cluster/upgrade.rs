//! `kvctl cluster upgrade`.

use std::time::{Duration, Instant};

use clap::Subcommand;
use kvorum_cli::{Exit, Failure};
use kvorum_client::{ClusterMember, ClusterState};
use kvorum_inspect::internal::cluster::upgrade::text;
use serde_json::json;

use crate::output::{print, print_json};
use crate::target::Target;

/// The switch takes a few rounds of gossip and one vote.
const SWITCH_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Subcommand)]
pub(crate) enum UpgradeCommand {
    /// Keep the protocol and data formats, so that nodes can be rolled back
    #[command(after_help = "Examples:
  kvctl cluster upgrade hold

Run it before the last node is upgraded. The hold lasts until kvctl cluster
upgrade finish, even across rollbacks.")]
    Hold,
    /// End the hold, and switch to the newest protocol and data formats
    #[command(after_help = "Examples:
  kvctl cluster upgrade finish

After the switch, no node can be rolled back. If some nodes are not upgraded
yet, the switch follows the last one.")]
    Finish,
}

pub(crate) async fn run(target: &Target, command: UpgradeCommand) -> Result<(), Failure> {
    let is_held = command == UpgradeCommand::Hold;
    let state = if is_held {
        target
            .client
            .hold_upgrade()
            .await
            .map_err(|error| Failure::of("hold the upgrade", &error))?
    } else {
        finish(target).await?
    };
    let protocol = state.protocol;
    let newest = members(&state).filter_map(|member| member.protocol).max();
    let old = members(&state).filter(|member| member.protocol < newest);
    let old: Vec<&str> = old.map(|member| member.name.as_str()).collect();
    if target.wants_json() {
        return print_json(&json!({"held": is_held, "protocol": protocol, "not_upgraded": old}));
    }
    print(text(is_held, protocol, &old))
}

/// Ends the hold, and waits until the cluster uses the newest protocol that all members support.
async fn finish(target: &Target) -> Result<ClusterState, Failure> {
    let failure = |error| Failure::of("finish the upgrade", &error);
    let mut state = target.client.finish_upgrade().await.map_err(failure)?;
    let deadline = Instant::now() + SWITCH_TIMEOUT.max(target.timeout);
    while members(&state).all(|member| member.protocol != Some(state.protocol)) {
        if Instant::now() >= deadline {
            let message = "the hold has ended, but the cluster has not switched yet; kvctl status \
                           says what it waits for";
            return Err(Failure::new(Exit::Unavailable, message));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        state = target.client.cluster_state().await.map_err(failure)?;
    }
    Ok(state)
}

fn members(state: &ClusterState) -> impl Iterator<Item = &ClusterMember> {
    state.members.iter().filter(|member| member.state != "left")
}
