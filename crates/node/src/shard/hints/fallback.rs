//! Serves a read as a fallback node: returns this node's counted hints for a key, merged across all
//! its replicas, to a coordinator that cannot reach enough of them.

use core::time::Duration;

use kvorum_hints::Kind;

use super::format::content_key;
use crate::data::record;
use crate::shard::StoreError;
use crate::shard::common::{Common, Requester};
use crate::shard::in_flight::InFlight;
use crate::{Message, NodeId, Op, Record, StoredKey};

#[derive(Debug)]
pub(in crate::shard) struct FallbackRead {
    op: Op,
    requester: Requester,
    key: StoredKey,
    /// The coordinator's deadline.
    until: Duration,
    /// The replicas whose hints have yet to be read.
    targets: Vec<NodeId>,
    /// The merge of the hints read so far.
    found: Option<Record>,
}

impl FallbackRead {
    pub(in crate::shard) fn new(
        common: &Common,
        requester: Requester,
        key: &StoredKey,
        until: Duration,
    ) -> Self {
        let replicas = common.view.replicas(key.partition());
        let targets = replicas.map(|replica| replica.id).collect();
        Self { op: Op::UNNAMED, requester, key: key.detached(), until, targets, found: None }
    }

    /// Reads the hint for the next replica, or responds if none remain.
    fn read_next(&mut self, common: &mut Common) {
        let Some(target) = self.targets.pop() else {
            let (op, record) = (self.requester.op, self.found.take());
            common.send(self.requester.shard, Message::ReadReply { op, record });
            return common.end();
        };
        let content = content_key(target, Kind::Owed, &self.key);
        if let Err(error) = common.load(self.op, content, self.until) {
            self.on_loaded(common, Err(error));
        }
    }
}

impl InFlight for FallbackRead {
    fn on_start(&mut self, common: &mut Common, op: Op) {
        self.op = op;
        self.read_next(common);
    }

    fn on_loaded(&mut self, common: &mut Common, found: Result<Option<Record>, StoreError>) {
        match found {
            Ok(record) => {
                let (merged, pruned) = record::merge_telling(self.found.take(), record);
                common.report_pruned(&self.key, pruned);
                self.found = merged;
                self.read_next(common);
            }
            Err(error) => {
                common.reject_request(self.requester, error.kind(), &error.to_string());
                common.end();
            }
        }
    }
}
