//! Sends the pipelines that the [combiner](kvorum_frontend::pipeline_collector) has collected for a
//! group as one call, and divides the answers among them.

use std::sync::Arc;
use std::time::Duration;

use kvorum_frontend::pipeline_collector::{Caller, Member, Size};
use kvorum_frontend::{DEFAULT_TIMEOUT, Failure, Host};
use kvorum_node::ClientRequest;
use kvorum_record::KeyspaceId;
use kvorum_ring::Token;

use crate::command::{Answers, Call, Pipeline};

pub(crate) struct MemcachedCaller {
    pub(crate) host: Arc<dyn Host>,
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

/// A pipeline whose client has the right and the memory to run it.
pub(crate) struct Admitted {
    pub(crate) group: Group,
    pub(crate) pipeline: Pipeline,
    pub(crate) expected_bytes: usize,
    pub(crate) since: Duration,
}

impl Caller for MemcachedCaller {
    type Group = Group;
    type Pipeline = Admitted;
    type Returned = Result<Answers, Failure>;

    /// Only the memory limits a call.
    const FULL: Size = Size { arguments: usize::MAX, bytes: 512 << 10 };

    fn group(admitted: &Admitted) -> Group {
        admitted.group
    }

    fn size(admitted: &Admitted) -> Size {
        Size { arguments: 0, bytes: admitted.expected_bytes }
    }

    async fn call(&self, group: Group, mut members: Vec<Member<Self>>) {
        // The node may have been paused since the first pipeline joined. That counts as waiting.
        let (earliest, _) = &members[0];
        let timeout = (earliest.since + DEFAULT_TIMEOUT).saturating_sub(self.host.elapsed());
        let pipelines = members
            .iter_mut()
            .map(|(admitted, _)| std::mem::take(&mut admitted.pipeline))
            .collect();
        let call = Call { pipelines, may_write: group.writes, ..Call::default() };
        let request = ClientRequest::new(group.keyspace, timeout, call.operation());
        let mut result = call.answers(self.host.call_combined(request).await);
        for (index, (_, sender)) in members.into_iter().enumerate() {
            let _ = sender.send(match &mut result {
                Ok(all) => Ok(std::mem::take(&mut all[index])),
                Err(error) => Err(error.clone().into()),
            });
        }
    }
}
