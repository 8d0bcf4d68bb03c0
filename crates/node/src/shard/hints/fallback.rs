//! Serves a read as a fallback node: returns this node's counted hints for a key, merged across all
//! its replicas, to a coordinator that cannot reach enough of them.

use core::time::Duration;

use kvorum_hints::Kind;

use super::format::content_key;
use crate::data::record;
use crate::shard::StoreError;
use crate::shard::common::{Asker, Common};
use crate::shard::in_flight::InFlight;
use crate::{Message, NodeId, Op, Record, StoredKey};

#[derive(Debug)]
pub(in crate::shard) struct StandInRead {
    op: Op,
    asker: Asker,
    key: StoredKey,
    /// The coordinator's deadline.
    until: Duration,
    /// The replicas whose hints have yet to be read.
    targets: Vec<NodeId>,
    /// The merge of the hints read so far.
    found: Option<Record>,
}

impl StandInRead {
    pub(in crate::shard) fn new(
        common: &Common,
        asker: Asker,
        key: &StoredKey,
        until: Duration,
    ) -> Self {
        let replicas = common.view.replicas(key.partition());
        let targets = replicas.map(|replica| replica.id).collect();
        Self { op: Op::UNNAMED, asker, key: key.detached(), until, targets, found: None }
    }

    /// Reads the hint for the next replica, or responds if none remain.
    fn read_on(&mut self, common: &mut Common) {
        let Some(target) = self.targets.pop() else {
            let (op, record) = (self.asker.op, self.found.take());
            common.send(self.asker.shard, Message::ReadReply { op, record });
            return common.end();
        };
        let content = content_key(target, Kind::Owed, &self.key);
        if let Err(error) = common.load(self.op, content, self.until) {
            self.loaded(common, Err(error));
        }
    }
}

impl InFlight for StandInRead {
    fn begin(&mut self, common: &mut Common, op: Op) {
        self.op = op;
        self.read_on(common);
    }

    fn loaded(&mut self, common: &mut Common, found: Result<Option<Record>, StoreError>) {
        match found {
            Ok(record) => {
                let (merged, pruned) = record::merge_telling(self.found.take(), record);
                common.report_pruned(&self.key, pruned);
                self.found = merged;
                self.read_on(common);
            }
            Err(error) => {
                common.refuse(self.asker, error.kind(), &error.to_string());
                common.end();
            }
        }
    }
}
