//! Checks in virtual time that a read fails at its timeout if the disk never answers.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use kvorum_node::{ClientResponse::Failed, *};
use kvorum_ring::{Partitions, Replication};

fn main() {
    let id = NodeId(1);
    let me = LayoutMember { id, name: "n1".into(), dc: "dc1".into(), rack: "r".into(), weight: 1 };
    let (one, rf) = (Partitions::new(1).unwrap(), Replication::PerCentre(1));
    let layout = Layout::from_parts(1, rf, vec![me], one, vec![vec![0]], vec![vec![]]).unwrap();
    let catalog = Arc::new(Catalog::found(Secret([7; 32])));
    let view = View::new(id, None, Some(Arc::new(layout)), catalog, BTreeMap::new(), "dc1", None);
    #[rustfmt::skip]
    let config = ShardConfig {
        index: ShardIndex(0), shards: 1, actor: ActorId(7), seed: 42, limits: Limits::default(),
        clock_floor: kvorum_vclock::Timestamp::MIN, max_drift_ms: 500,
        hedge_after: Duration::from_millis(20),
    };
    let mut shard = Shard::with_options(ShardOptions::new(config), Arc::new(view));
    let mut effects = Vec::new();
    let at = |elapsed: Duration| Now { elapsed, unix_ms: elapsed.as_millis() as u64 };
    let (from, timeout) = (ClientRef { session: 1, request: 1 }, Duration::from_secs(2));
    let operation = ClientOperation::Get { key: "user:1".into(), level: None, consistency: None };
    let request = ClientRequest::new(DEFAULT_KEYSPACE, timeout, operation);
    shard.step(at(Duration::ZERO), ShardInput::Started, &mut effects);
    shard.step(at(Duration::ZERO), ShardInput::Client { from, request }, &mut effects);

    // `ShardEffect::Load` gets no answer, so only the timers are left.
    let failed = |effect: &_| matches!(effect, ShardEffect::Reply { response: Failed(_), .. });
    while let Some(due) = shard.next_timeout() {
        shard.step(at(due), ShardInput::Timeout, &mut effects);
        if effects.iter().any(failed) {
            return println!("the read failed after {due:?}");
        }
    }
}
