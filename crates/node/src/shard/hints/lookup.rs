//! Lists this node's hints for a key, per replica, for `kvctl why`. The coordinator may be this
//! node. Unlike a fallback read, it merges nothing and includes best-effort hints.

use core::time::Duration;

use kvorum_hints::Kind;

use super::content_key;
use crate::shard::StoreError;
use crate::shard::common::{Common, Requester};
use crate::shard::in_flight::InFlight;
use crate::{KeptHint, Message, NodeId, Op, Outline, Record, StoredKey};

/// Responds with all durable hints. A recovering node serves this too, although it serves no
/// replica reads.
#[derive(Debug)]
pub(in crate::shard) struct HintLookup {
    op: Op,
    requester: Requester,
    key: StoredKey,
    /// The coordinator's deadline.
    until: Duration,
    /// The candidate hints that remain. The last one is being read.
    left: Vec<(NodeId, Kind)>,
    found: Vec<KeptHint>,
}

impl HintLookup {
    pub(in crate::shard) fn new(
        common: &Common,
        requester: Requester,
        key: &StoredKey,
        until: Duration,
    ) -> Self {
        let replicas = common.view.replicas(key.partition()).map(|replica| replica.id);
        let targets = replicas.filter(|id| *id != common.me.node);
        let left =
            targets.flat_map(|target| [(target, Kind::Spare), (target, Kind::Owed)]).collect();
        Self { op: Op::UNNAMED, requester, key: key.detached(), until, left, found: Vec::new() }
    }

    fn read_next(&mut self, common: &mut Common) {
        let Some((target, kind)) = self.left.last() else {
            let (op, hints) = (self.requester.op, core::mem::take(&mut self.found));
            common.send(self.requester.shard, Message::HintsReply { op, hints });
            return common.end();
        };
        let content = content_key(*target, *kind, &self.key);
        if let Err(error) = common.load(self.op, content, self.until) {
            self.on_loaded(common, Err(error));
        }
    }
}

impl InFlight for HintLookup {
    fn on_start(&mut self, common: &mut Common, op: Op) {
        self.op = op;
        self.read_next(common);
    }

    /// Handles the result of reading one candidate.
    fn on_loaded(&mut self, common: &mut Common, found: Result<Option<Record>, StoreError>) {
        match found {
            Ok(record) => {
                if let (Some((target, kind)), Some(record)) = (self.left.pop(), record) {
                    let versions = record.versions().map(Outline::from).collect();
                    self.found.push(KeptHint { target, owed: kind == Kind::Owed, versions });
                }
                self.read_next(common);
            }
            Err(error) => {
                common.reject_request(self.requester, error.kind(), &error.to_string());
                common.end();
            }
        }
    }
}
