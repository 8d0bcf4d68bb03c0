//! Combines the pipelines that one thread's connections have ready for a group into one call.
//!
//! The first pipeline spawns the task that sends it. That runs after all connections that are ready
//! already, so no command waits for others to arrive.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use kvorum_frontend::{DEFAULT_TIMEOUT, Failure, Host, lock};
use kvorum_node::{ClientRequest, KeyspaceId};
use kvorum_ring::Token;
use tokio::sync::oneshot;

use crate::command::{Answers, Call, Pipeline};

/// A call takes no further pipeline once it is expected to need this much memory.
const FULL_BYTES: usize = 512 << 10;

pub(crate) struct Combiner {
    host: Arc<dyn Host>,
    open: Mutex<BTreeMap<Group, Combined>>,
}

/// What the pipelines of a call have in common. Reads go apart from writes, so that they are never
/// stored in a receipt, refused for lack of space, or indeterminate.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Group {
    pub(crate) keyspace: KeyspaceId,
    pub(crate) location: Location,
    pub(crate) writes: bool,
}

/// Keys with the same location are in one journal.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Location {
    /// The keys' token, unless the placement has only one group.
    Slot(Option<Token>),
    /// With placement `range`. A call across journals would work, but commit in two phases.
    Journal(u32),
}

#[derive(Default)]
struct Combined {
    pipelines: Vec<Pipeline>,
    senders: Vec<oneshot::Sender<Result<Answers, Failure>>>,
    bytes: usize,
}

impl Combiner {
    pub(crate) fn new(host: Arc<dyn Host>) -> Arc<Self> {
        Arc::new(Self { host, open: Mutex::default() })
    }

    /// Runs a pipeline whose client has the right to run it, and `bytes` of memory for that.
    pub(crate) async fn run(
        self: &Arc<Self>,
        group: Group,
        pipeline: Pipeline,
        bytes: usize,
    ) -> Result<Answers, Failure> {
        let (sender, answers) = oneshot::channel();
        {
            let mut open = lock(&self.open);
            let combined = open.entry(group).or_default();
            combined.pipelines.push(pipeline);
            combined.senders.push(sender);
            combined.bytes += bytes;
            if combined.bytes >= FULL_BYTES {
                tokio::spawn(Arc::clone(self).send(group, open.remove(&group)));
            } else if combined.senders.len() == 1 {
                tokio::spawn(Arc::clone(self).send(group, None));
            }
        }
        answers.await.unwrap_or_else(|_| Err(Failure::Indeterminate("the node has stopped".into())))
    }

    /// Sends a full call, or else the open one.
    async fn send(self: Arc<Self>, group: Group, full: Option<Combined>) {
        // No pipeline joins once the request has begun. The quorum that confirms the leader's term
        // is thus asked after the last read has arrived.
        let Some(combined) = full.or_else(|| lock(&self.open).remove(&group)) else { return };
        let call = Call { pipelines: combined.pipelines, may_write: group.writes };
        let request = ClientRequest::new(group.keyspace, DEFAULT_TIMEOUT, call.operation());
        let mut result = call.answers(self.host.call_combined(request).await);
        for (index, sender) in combined.senders.into_iter().enumerate() {
            let _ = sender.send(match &mut result {
                Ok(all) => Ok(std::mem::take(&mut all[index])),
                Err(error) => Err(error.clone().into()),
            });
        }
    }
}
