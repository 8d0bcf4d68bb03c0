//! Refreshes the topology: at startup, when partitions move, when a session breaks, and every 30
//! seconds. If a refresh fails, the previous topology stays in use.

use core::time::Duration;
use std::sync::{Arc, Weak};

use kvorum_wire::NODE_NAME_HEADER;
use kvorum_wire::v1::admin_client::AdminClient;
use kvorum_wire::v1::{TopologyRequest, TopologyResponse};
use tokio::time::sleep;

use crate::Error;
use crate::admin::calls::{self, MAX_RESPONSE_BYTES};
use crate::client::Core;
use crate::routing::table::Table;
use crate::transport::channel::Channel;
use crate::transport::dialer::host;

/// Interval between periodic refreshes.
const PERIOD: Duration = Duration::from_secs(30);
/// Interval between attempts while there is no topology yet.
const INITIAL_PERIOD: Duration = Duration::from_secs(1);
/// Minimum interval, however many sessions break or partitions move.
const MIN_PERIOD: Duration = Duration::from_millis(250);
/// Number of members that are tried in turn for the long poll on partition moves.
const LONG_POLL_NODES: usize = 2;

/// Fetches the topology once and installs it.
pub(crate) async fn refresh(core: &Core) -> Result<(), Error> {
    let open = |channel| AdminClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
    let call = async |mut node: AdminClient<Channel>| {
        let response = node.topology(TopologyRequest {}).await?;
        let name = response.metadata().get(NODE_NAME_HEADER);
        let name = name.and_then(|name| str::from_utf8(name.as_bytes()).ok()).map(String::from);
        Ok(response.map(|topology| (topology, name)))
    };
    let (address, (topology, name)) =
        calls::ask_on(&core.routes, core.config.timeout, open, call).await?;
    if let Some(name) = name {
        core.routes.home().learn(&address, &name, &topology.nodes);
    }
    install(core, topology);
    Ok(())
}

fn install(core: &Core, mut topology: TopologyResponse) {
    let home = core.routes.home().centres(&topology.nodes);
    for member in &mut topology.nodes {
        // A member that must not get the token counts as one without an address. Other nodes
        // forward the requests for its keys.
        if core.routes.dialer.credentials.check_host(host(&member.client)).is_err() {
            member.client.clear();
        }
    }
    let node = |address: &str| core.routes.node(address).ok();
    if let Some(table) = Table::new(topology, &home, node) {
        core.routes.install(table);
    }
}

/// Refreshes the topology for as long as the client lives.
pub(crate) async fn refresh_loop(core: Weak<Core>) {
    let mut is_due = core.upgrade().is_some_and(|core| core.routes.table().is_none());
    let mut update: Option<TopologyResponse> = None;
    loop {
        let Some(alive) = core.upgrade() else { return };
        // Remember the epoch, so that an unusable topology is not fetched repeatedly.
        let seen_epoch = update.as_ref().map_or(0, |topology| topology.epoch);
        if let Some(topology) = update {
            install(&alive, topology);
        } else if is_due {
            // If no node is reachable, calls report their own errors.
            let _ = refresh(&alive).await;
        }
        let (table, ended) = (alive.routes.table(), Arc::clone(&alive.routes.ended));
        let period = if table.is_some() { PERIOD } else { INITIAL_PERIOD };
        drop(alive);
        sleep(MIN_PERIOD).await;
        update = tokio::select! {
            biased;
            () = ended.notified() => None,
            () = sleep(period.saturating_sub(MIN_PERIOD)) => None,
            Some(topology) = moved(table, seen_epoch) => Some(topology),
        };
        is_due = true;
    }
}

/// Long-polls for the next topology. Until the client has it, requests for moved partitions are
/// forwarded, which costs two extra hops.
async fn moved(table: Option<Arc<Table>>, seen_epoch: u64) -> Option<TopologyResponse> {
    let table = table?;
    let up = || table.nodes.iter().filter(|listed| listed.up && !listed.node.is_avoided());
    // Start at a random node, so that clients do not all poll the same one.
    let first = (getrandom::u32().unwrap_or(0) as usize).checked_rem(up().count())?;
    let pollers: Vec<_> = up().skip(first).chain(up().take(first)).take(LONG_POLL_NODES).collect();
    for listed in pollers {
        if let Some(topology) =
            calls::topology_after(&listed.node, table.epoch.max(seen_epoch)).await
        {
            return Some(topology);
        }
    }
    None
}
