//! Fetches the contents of a bundle. Hot keys are left out, because they name keys.

use core::time::Duration;
use std::time::{SystemTime, UNIX_EPOCH};

use futures_util::{StreamExt, stream};
use kvorum_client::{
    Client, Credentials, Diagnostics, Error, Member, MemberDiagnostics, NodeDiagnostics,
};

use super::Bundle;
use crate::connector::{Connector, is_known};

/// All that a node keeps.
const HISTORY: Duration = Duration::from_secs(3600);
/// The number of members that are asked individually at the same time.
const CONCURRENCY: usize = 16;

/// A node's name, and its diagnostics or the reason why they are missing.
type Collected = (String, Result<NodeDiagnostics, String>);

impl Bundle {
    /// Collects everything that the reachable nodes report. Needs no quorum. Needs the right
    /// `monitor`, and `admin` for the nodes' diagnostics. `credentials` are those of `client`.
    ///
    /// # Errors
    /// As [`Admin::status`](kvorum_client::Admin::status), if no endpoint reports the status. Any
    /// other failure is listed in [`Bundle::missing`].
    pub async fn collect(client: &Client, credentials: &Credentials) -> Result<Bundle, Error> {
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let status = client.admin().status().await?;
        let connector = Connector::new(client, credentials);
        let (health, cluster, layout, mut keyspaces, hints, stats, nodes) = tokio::join!(
            client.admin().health(),
            client.cluster_state(),
            async { Ok(client.layout_report(client.layout().await?).await) },
            client.admin().keyspaces(),
            client.hints(),
            client.stats(HISTORY),
            diagnostics(client, &connector, &status.status.members),
        );
        // A bundle is passed on to others, and the boundaries of ranges are the names of keys.
        for keyspace in keyspaces.iter_mut().flat_map(|listed| &mut listed.keyspaces) {
            for range in &mut keyspace.ranges {
                range.from.clear();
                range.to = None;
                range.is_hidden = true;
            }
        }
        let mut bundle = Bundle {
            at_ms: u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX),
            cluster: status.status.cluster.clone(),
            seen_by: status.status.answered_by.clone(),
            ..Bundle::default()
        };
        bundle.add("status", &Ok(status));
        bundle.add("health", &health);
        bundle.add("cluster", &cluster);
        bundle.add("layout", &layout);
        bundle.add("keyspaces", &keyspaces);
        bundle.add("hints", &hints);
        for member in hints.iter().flat_map(|hints| &hints.unanswered) {
            bundle.add_missing("hints", Some(&member.name), member.error.to_string());
        }
        bundle.add("stats", &stats);
        let members = stats.iter().flat_map(|stats| &stats.members).map(|stats| &stats.member);
        for member in members.filter(|member| !member.has_answered()) {
            let reason = member.error.as_ref().unwrap_or(&member.answer);
            bundle.add_missing("stats", Some(&member.name), reason.clone());
        }
        match nodes {
            Ok(nodes) => {
                for (name, node) in nodes {
                    match node {
                        Ok(node) => bundle.add_node(&name, node),
                        Err(reason) => bundle.add_missing("diagnostics", Some(&name), reason),
                    }
                }
            }
            Err(error) => bundle.add_missing("diagnostics", None, error.to_string()),
        }
        Ok(bundle)
    }
}

/// Asks one node for the diagnostics of all members, and then each missing member directly: a
/// member that is cut off from the others may well be reachable from here. Fails only if the user
/// is refused.
async fn diagnostics(
    client: &Client,
    connector: &Connector,
    members: &[Member],
) -> Result<Vec<Collected>, Error> {
    let ask_directly = async |name: &str, reason: String| {
        let member = members.iter().find(|it| it.name == name && is_known(&it.client));
        let Some(node) = member.and_then(|member| connector.client(&member.client).ok()) else {
            return Err(reason);
        };
        single(node.diagnostics_of(name).await)
    };
    match client.diagnostics().await {
        Ok(all) => {
            let complete = async |MemberDiagnostics { member, diagnostics, .. }| {
                let node = match diagnostics {
                    Some(node) => Ok(node),
                    None if member.is_omitted() => {
                        single(client.diagnostics_of(&member.name).await)
                    }
                    None => ask_directly(&member.name, member.error.unwrap_or(member.answer)).await,
                };
                (member.name, node)
            };
            Ok(stream::iter(all.members).map(complete).buffered(CONCURRENCY).collect().await)
        }
        Err(error) if error.is_denied() => Err(error),
        // The endpoint may run an older version than other members.
        Err(error) => {
            let ask = async |name: String| {
                let node = ask_directly(&name, error.to_string()).await;
                (name, node)
            };
            let present = members.iter().filter(|member| member.state != "left");
            let names = present.map(|member| member.name.clone());
            Ok(stream::iter(names).map(ask).buffered(CONCURRENCY).collect().await)
        }
    }
}

/// Unpacks the response to a request for one member.
fn single(response: Result<Diagnostics, Error>) -> Result<NodeDiagnostics, String> {
    let members = response.map_err(|error| error.to_string())?.members;
    let entry = members.into_iter().max_by_key(|entry| entry.diagnostics.is_some());
    let MemberDiagnostics { member, diagnostics, .. } = entry.ok_or("the response was empty")?;
    diagnostics.ok_or(member.error.unwrap_or(member.answer))
}
