//! Lists this node's hints for a key, per replica, for `kvctl why`. The coordinator may be this
//! node. Unlike a fallback read, it merges nothing and includes best-effort hints.

use core::time::Duration;

use kvorum_cluster::StoreError;
use kvorum_hints::Kind;
use kvorum_record::{NodeId, Outline, Record, StoredKey};

use super::format::content_key;
use crate::shard::context::{Context, Requester};
use crate::shard::operation::InFlight;
use crate::shard::replica::{Env, Serving};
use crate::{Body, KeptHint, Op};

/// Responds with all durable hints. A recovering node serves this too, although it serves no
/// replica reads.
#[derive(Debug)]
pub(crate) struct HintLookup {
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
    pub(crate) fn new(
        cx: &Context,
        requester: Requester,
        key: &StoredKey,
        until: Duration,
    ) -> Self {
        let replicas = cx.view().replicas(key.partition()).map(|replica| replica.id);
        let targets = replicas.filter(|id| *id != cx.me().node);
        let left =
            targets.flat_map(|target| [(target, Kind::Spare), (target, Kind::Owed)]).collect();
        Self { op: Op::UNNAMED, requester, key: key.detached(), until, left, found: Vec::new() }
    }

    fn read_next(&mut self, env: &mut Env<'_>) {
        let Some((target, kind)) = self.left.last() else {
            let (op, hints) = (self.requester.op, core::mem::take(&mut self.found));
            env.cx.send(self.requester.shard, Body::HintsReply { op, hints });
            return env.cx.end();
        };
        let content = content_key(*target, *kind, &self.key);
        if let Err(error) = env.store.load(env.cx, self.op, content, self.until) {
            self.on_loaded(env, Err(error));
        }
    }
}

impl InFlight<Serving> for HintLookup {
    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        self.read_next(env);
    }

    /// Handles the result of reading one candidate.
    fn on_loaded(&mut self, env: &mut Env<'_>, found: Result<Option<Record>, StoreError>) {
        match found {
            Ok(record) => {
                if let (Some((target, kind)), Some(record)) = (self.left.pop(), record) {
                    let versions = record.versions().map(Outline::from).collect();
                    self.found.push(KeptHint { target, owed: kind == Kind::Owed, versions });
                }
                self.read_next(env);
            }
            Err(error) => env.cx.fail_request(self.requester, &error),
        }
    }
}
