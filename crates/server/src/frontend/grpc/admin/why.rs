//! `Admin.Why` in protobuf: each replica's record of a key, and the hints for it.

use std::collections::BTreeMap;
use std::time::Instant;

use kvorum_cluster::View;
use kvorum_node::strong::{Ballot, ROOT_TAG};
use kvorum_node::{Explanation, Holding, KeptHint};
use kvorum_record::{ActorId, NodeId, Outline};
use kvorum_redis::{Entry, paged};
use kvorum_ring::PartitionId;
use kvorum_wire::v1;

use super::maintenance::agreements_to_wire;
use super::{place, timeout};
use crate::api::admin::{Admin, AdminError, Removal, layout_of};

pub(crate) async fn why(
    admin: &Admin,
    request: v1::WhyRequest,
) -> Result<v1::WhyResponse, AdminError> {
    let v1::WhyRequest { keyspace, key, timeout_ms } = request;
    let ends = Instant::now() + timeout(timeout_ms);
    let (explanation, agreements, mode) =
        admin.explain(keyspace.clone(), key.clone(), timeout(timeout_ms)).await?;
    // The response is of use without the exact time, so the search must not make it too late.
    let patience = ends.saturating_duration_since(Instant::now()) / 2;
    let removal = admin.removal(&keyspace, key.clone(), &explanation, patience).await?;
    let view = &*admin.view();
    let place = place(admin, layout_of(view)?, &keyspace, &key);
    let partition = admin.partition_of(layout_of(view)?, &keyspace, &key);
    let waits =
        admin.purge_waits(partition, &explanation).await?.into_iter().map(|wait| v1::GcWait {
            reason: wait.reason.to_owned(),
            node: wait.node.unwrap_or_default(),
            until: wait.until_ms,
            message: wait.message,
        });
    let Explanation { replicas, silent, unasked } = explanation;
    let names = Names {
        view,
        partition,
        now: admin.unix_ms(),
        removal,
        incarnations: view.members.values().map(|member| (member.actor, &*member.name)).collect(),
    };
    Ok(v1::WhyResponse {
        place: Some(place),
        mode: mode.to_string(),
        replicas: replicas.into_iter().map(|holding| names.replica(holding)).collect(),
        silent: silent.into_iter().map(|node| view.name_of(node)).collect(),
        unasked: u32::try_from(unasked).unwrap_or(u32::MAX),
        agreements: agreements_to_wire(admin, agreements),
        purge_waits_for: waits.collect(),
    })
}

fn ballot_to_wire(Ballot { term, counter, .. }: Ballot) -> v1::WhyBallot {
    v1::WhyBallot {
        set_version: term.epoch,
        round: term.round,
        replica: term.place.into(),
        counter,
    }
}

/// Resolves node and actor ids to names for the operator.
struct Names<'a> {
    view: &'a View,
    partition: PartitionId,
    /// Milliseconds since the Unix epoch.
    now: u64,
    removal: Removal,
    incarnations: BTreeMap<ActorId, &'a str>,
}

impl Names<'_> {
    /// The name of the node whose current incarnation is `actor`; empty if no longer known.
    fn node(&self, actor: ActorId) -> String {
        self.incarnations.get(&actor).map_or_default(|name| (*name).to_owned())
    }

    /// The name of the leader that proposed a record; empty if the replica set has changed since.
    fn leader(&self, Ballot { term, .. }: Ballot) -> String {
        let is_current = self.view.row_version(self.partition).0 == term.epoch;
        let mut replicas = self.view.replicas(self.partition);
        let leader = replicas.nth(term.place.into()).filter(|_| is_current);
        leader.map_or_default(|it| self.view.name_of(it.id))
    }

    fn version(&self, version: Outline) -> v1::WhyVersion {
        let Outline { dot, bytes, expires_at_ms } = version;
        let mut shown = v1::WhyVersion {
            actor: dot.actor.0,
            timestamp: dot.time.to_bits(),
            node: self.node(dot.actor),
            tombstone: bytes.is_none(),
            expires_at: expires_at_ms,
            expired: version.is_expired(self.now),
            bytes: bytes.unwrap_or(0),
            ..Default::default()
        };
        match &self.removal {
            _ if !shown.tombstone => {}
            Removal::AsStored => {}
            // A replica that is behind may have the tombstone of an earlier delete.
            Removal::Found(event) if event.version <= shown.timestamp => {
                shown.timestamp = event.version;
                shown.removal = match (event.is_eviction, event.is_expiry) {
                    (true, _) => "evicted",
                    (false, true) => "expired",
                    (false, false) => "deleted",
                }
                .to_owned();
            }
            Removal::Found(_) | Removal::Unknown => shown.timestamp_is_bound = true,
        }
        shown
    }

    fn hint(&self, (holder, hint): (NodeId, KeptHint)) -> v1::WhyHint {
        let versions = hint.versions.into_iter().map(|version| self.version(version)).collect();
        v1::WhyHint { holder: self.view.name_of(holder), versions, owed: hint.owed }
    }

    fn replica(&self, holding: Holding) -> v1::WhyReplica {
        let Holding { node, held, hints } = holding;
        let hints = hints.into_iter().map(|hint| self.hint(hint)).collect();
        let replica = v1::WhyReplica { name: self.view.name_of(node), hints, ..Default::default() };
        let record = match held {
            Ok(Some(record)) => record,
            Ok(None) => return replica,
            Err(error) => return v1::WhyReplica { error, ..replica },
        };
        let context = record.context();
        let entries = context.iter().map(|(actor, time)| v1::WhyEntry {
            actor: *actor,
            timestamp: time.to_bits(),
            node: self.node(ActorId(*actor)),
        });
        let versions = record.versions().map(|version| self.version(version.into()));
        let size = record.as_bytes().len() as u64;
        let value_type = (record.tag() & !ROOT_TAG).into();
        let entry = record.entry().and_then(|entry| Entry::from_tagged(entry.tag, entry.value));
        let length = entry.as_ref().and_then(paged::length);
        let paged_bytes =
            entry.filter(|it| paged::stored_bytes(it) > 0).as_ref().map(paged::flat_bytes);
        let replica =
            v1::WhyReplica { found: true, bytes: size, value_type, length, paged_bytes, ..replica };
        match record.ballot() {
            Some(ballot) => v1::WhyReplica {
                versions: versions
                    .map(|version| v1::WhyVersion { node: self.leader(ballot), ..version })
                    .collect(),
                ballot: Some(ballot_to_wire(ballot)),
                ..replica
            },
            None => v1::WhyReplica {
                versions: versions.collect(),
                context: entries.collect(),
                ..replica
            },
        }
    }
}
