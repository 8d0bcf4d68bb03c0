//! Serves a read as a fallback node: returns this node's counted hints for a key, merged across all
//! its replicas, to a coordinator that cannot reach enough of them.

use core::time::Duration;

use kvorum_cluster::StoreError;
use kvorum_hints::Kind;
use kvorum_record::{NodeId, Record, StoredKey};

use super::format::content_key;
use crate::shard::context::{Context, Requester};
use crate::shard::operation::InFlight;
use crate::shard::replica::{Env, Serving};
use crate::{Body, Op};

#[derive(Debug)]
pub(crate) struct FallbackRead {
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
    pub(crate) fn new(
        cx: &Context,
        requester: Requester,
        key: &StoredKey,
        until: Duration,
    ) -> Self {
        let replicas = cx.view().replicas(key.partition());
        let targets = replicas.map(|replica| replica.id).collect();
        Self { op: Op::UNNAMED, requester, key: key.detached(), until, targets, found: None }
    }

    /// Reads the hint for the next replica, or responds if none remain.
    fn read_next(&mut self, env: &mut Env<'_>) {
        let Some(target) = self.targets.pop() else {
            let (op, record) = (self.requester.op, self.found.take());
            env.cx.send(self.requester.shard, Body::ReadReply { op, record });
            return env.cx.end();
        };
        let content = content_key(target, Kind::Owed, &self.key);
        if let Err(error) = env.store.load(env.cx, self.op, content, self.until) {
            self.on_loaded(env, Err(error));
        }
    }
}

impl InFlight<Serving> for FallbackRead {
    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        self.read_next(env);
    }

    fn on_loaded(&mut self, env: &mut Env<'_>, found: Result<Option<Record>, StoreError>) {
        match found {
            Ok(record) => {
                let (merged, pruned) = kvorum_record::merge_telling(self.found.take(), record);
                env.cx.report_pruned(&self.key, pruned);
                self.found = merged;
                self.read_next(env);
            }
            Err(error) => env.cx.fail_request(self.requester, &error),
        }
    }
}
