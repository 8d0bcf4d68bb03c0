//! Whether the clocks of a partition's replicas agree, which the expiry of strong keys needs.

use kvorum_cluster::{ConversionPhase, Replica, clocks_agree};
use kvorum_record::{KeyspaceId, Record};
use kvorum_ring::PartitionId;

use crate::shard::context::Context;
use crate::shard::store::Store;
use crate::shard::store::registers::places;
use crate::strong::StrongMutant;
use crate::{FailureKind, RequestError};

/// Whether the clocks of a quorum, as last heard, agree with this replica's.
pub(crate) fn is_clock_confirmed(cx: &Context, store: &Store, partition: PartitionId) -> bool {
    let agreeing = places(cx.view(), partition, |replica| has_my_time(cx, replica));
    store.register(partition).is_some_and(|register| register.group().is_quorum(agreeing))
        || cx.omits(StrongMutant::UnconfirmedClock)
}

/// Whether a record has a value that can be read without asking the leader about its expiry.
pub(crate) fn is_surely_live(
    cx: &Context,
    store: &Store,
    (storage_id, partition): (KeyspaceId, PartitionId),
    record: &Record,
) -> bool {
    let never_expires = record.is_live(u64::MAX);
    never_expires
        || record.is_live(expired_ms(cx, storage_id).or(overdue_ms(cx, storage_id)).unwrap_or(0))
            && (is_clock_confirmed(cx, store, partition)
                || peer_clocks_ms(cx, partition).all(|clock_ms| record.is_live(clock_ms)))
}

/// The time up to which a strong keyspace's values expire, if this node's clock is confirmed.
/// It stands still at the end of a conversion, and then continues from the fastest clock.
pub(crate) fn expired_ms(cx: &Context, storage_id: KeyspaceId) -> Option<u64> {
    let catalog = &cx.view().catalog;
    if catalog.is_staged(storage_id) || overdue_ms(cx, storage_id).is_some() {
        return None;
    }
    Some(cx.unix_ms().max(catalog.expired_ms(storage_id)))
}

/// While expiry stands still, the time up to which values would have expired.
fn overdue_ms(cx: &Context, storage_id: KeyspaceId) -> Option<u64> {
    let catalog = &cx.view().catalog;
    if catalog.conversion_of(storage_id)?.phase != ConversionPhase::Sealing
        || catalog.is_staged(storage_id)
    {
        return None;
    }
    Some(cx.unix_ms().max(catalog.expired_ms(storage_id)))
}

/// Rejects the read of a value that is past its time, but cannot expire now. Calling it absent
/// would be wrong too: after the switch, a slower clock could bring it back.
pub(crate) fn check_not_overdue(
    cx: &Context,
    storage_id: KeyspaceId,
    expires_at_ms: Option<u64>,
) -> Result<(), RequestError> {
    if expires_at_ms.is_some() && expires_at_ms <= overdue_ms(cx, storage_id) {
        let why = "a value is due to expire, which has to wait for the conversion of its keyspace; \
                   retry, and start any node that is down";
        return Err(RequestError::new(FailureKind::Rejected, why));
    }
    Ok(())
}

/// The time that the known clocks of all replicas have reached.
pub(crate) fn earliest_clock_ms(cx: &Context, partition: PartitionId) -> u64 {
    peer_clocks_ms(cx, partition).fold(cx.unix_ms(), u64::min)
}

pub(crate) fn unconfirmed_clock(cx: &Context, partition: PartitionId) -> RequestError {
    let others = cx.view().replicas(partition).filter(|replica| !has_my_time(cx, replica));
    let names: Vec<_> = others.map(|replica| cx.view().name_of(replica.id)).collect();
    let why = format!(
        "a key with an expiry needs a majority of its replicas to agree on the time, but {}'s \
         clock is not confirmed by {}. Fix the wrong clock (NTP), or start the nodes that are \
         down",
        cx.my_name(),
        names.join(", ")
    );
    RequestError::new(FailureKind::Rejected, why)
}

fn peer_clocks_ms(cx: &Context, partition: PartitionId) -> impl Iterator<Item = u64> {
    let clock = |replica: Replica| cx.view().conditions.clock_ms(replica.id, cx.now());
    cx.view().replicas(partition).filter_map(clock)
}

fn has_my_time(cx: &Context, replica: &Replica) -> bool {
    replica.id == cx.me().node
        || (cx.view().conditions.clock_ms(replica.id, cx.now()))
            .is_some_and(|clock_ms| clocks_agree(clock_ms, cx.now().unix_ms))
}
