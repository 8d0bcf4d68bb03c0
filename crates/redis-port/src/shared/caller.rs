//! Sends the pipelines that the [combiner](kvorum_frontend::pipeline_collector) has collected for a
//! group as one procedure, and divides the replies among them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kvorum_frontend::pipeline_collector::{Caller, Member, Size};
use kvorum_frontend::{DEFAULT_TIMEOUT, Host, random};
use kvorum_node::strong::Invocation;
use kvorum_node::{
    Attempt, ClientOperation, ClientRequest, ClientResponse, FailureKind, RequestError,
};
use kvorum_record::KeyspaceId;
use kvorum_redis::Reply;
use kvorum_redis_leader::call::{GroupCall, Mode, Output, Part, Verdict, Words, decode_replies};
use kvorum_redis_leader::{Database, Resolved};
use kvorum_ring::{PartitionId, Token};
use prost::Message;

use crate::shared::tracking::Tracker;

/// The replies in a larger output are copied, so that a slow client holds only its own.
const MAX_SHARED_OUTPUT_BYTES: usize = 16 << 10;

pub(crate) struct RedisCaller {
    pub(crate) host: Arc<dyn Host>,
    pub(crate) tracker: Arc<Tracker>,
}

/// What the pipelines of a procedure have in common. Reads go apart from writes, so that they are
/// never stored in a receipt, refused for lack of space, or indeterminate.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Group {
    pub(crate) database: Database,
    pub(crate) keyspace: KeyspaceId,
    pub(crate) slot: Option<Token>,
    /// With placement `range`, the partition of the journal.
    pub(crate) range: Option<PartitionId>,
    pub(crate) writes: bool,
}

/// A pipeline whose client has the right and the memory to run it.
pub(crate) struct Admitted {
    pub(crate) group: Group,
    pub(crate) key: Bytes,
    pub(crate) commands: Vec<Resolved>,
    /// The memory that it is expected to need, and the most that its replies may take.
    pub(crate) expected_bytes: usize,
    pub(crate) reply_bytes: usize,
    pub(crate) since: Duration,
    /// Set if its only command is a blocking one.
    pub(crate) pop: Option<Pop>,
}

/// One attempt of a blocking command.
#[derive(Clone, Default)]
pub(crate) struct Pop {
    /// Whether the command has been waiting.
    pub(crate) is_resumed: bool,
    /// The key whose new element has woken it.
    pub(crate) awaited: Option<Bytes>,
}

/// What has become of a pipeline.
pub(crate) struct Returned {
    /// The replies to its first commands, if any have run.
    pub(crate) result: Result<Vec<Reply>, Box<RequestError>>,
    /// The commands without a reply.
    pub(crate) rest: Vec<Resolved>,
    pub(crate) has_messages: bool,
    pub(crate) journal: Option<u32>,
    /// Whether the clients of another node compete for [`Pop::awaited`].
    pub(crate) is_contested: bool,
}

struct Combined {
    members: Vec<Member<RedisCaller>>,
}

impl Caller for RedisCaller {
    type Group = Group;
    type Pipeline = Admitted;
    type Returned = Returned;

    const FULL: Size = Size { arguments: 1024, bytes: 1 << 20 };

    fn group(pipeline: &Admitted) -> Group {
        pipeline.group
    }

    fn size(pipeline: &Admitted) -> Size {
        let arguments = pipeline.commands.iter().map(|command| command.args.len()).sum();
        Size { arguments, bytes: pipeline.expected_bytes }
    }

    async fn call(&self, group: Group, mut members: Vec<Member<Self>>) {
        let (earliest, _) = &members[0];
        let timeout = (earliest.since + DEFAULT_TIMEOUT).saturating_sub(self.host.elapsed());
        // The pipelines are concurrent, so the pops may run last, and find what the others push.
        members.sort_by_key(|(pipeline, _)| pipeline.pop.is_some());
        let mut combined = Combined { members };
        let operation = combined.operation(group, self);
        let request = ClientRequest::new(group.keyspace, timeout, operation);
        let response = self.host.call_combined(request).await;
        match combined.decode(response) {
            Ok((output, replies)) => {
                if let Some(footprint) = &output.footprint {
                    self.tracker.on_write(group.database, footprint, None);
                }
                combined.answer(&output, replies);
            }
            Err(error) => combined.fail(&error),
        }
    }
}

impl Admitted {
    fn awaited(&self) -> Option<&Bytes> {
        self.pop.as_ref()?.awaited.as_ref()
    }
}

impl Combined {
    fn commands(&mut self) -> impl Iterator<Item = &mut Resolved> {
        self.members.iter_mut().flat_map(|(pipeline, _)| &mut pipeline.commands)
    }

    fn operation(&mut self, group: Group, caller: &RedisCaller) -> ClientOperation {
        let parts = self.members.iter().map(|(pipeline, _)| Part {
            commands: pipeline.commands.len() as u32,
            reply_bytes: pipeline.reply_bytes as u64,
            is_resumed: pipeline.pop.as_ref().is_some_and(|pop| pop.is_resumed),
        });
        let awaited: BTreeSet<_> =
            self.members.iter().filter_map(|(pipeline, _)| pipeline.awaited()).collect();
        let call = GroupCall {
            database: group.database.number().into(),
            key: self.members[0].0.key.clone(),
            mode: Mode::Combined.into(),
            parts: parts.collect(),
            wants_footprint: group.writes && caller.tracker.is_active(),
            node: if awaited.is_empty() { 0 } else { caller.host.facts().id.0 },
            awaited: awaited.into_iter().cloned().collect(),
            commands: self
                .commands()
                .map(|command| Words { args: std::mem::take(&mut command.args) })
                .collect(),
            ..GroupCall::default()
        };
        let mut invocation = Invocation::default();
        invocation.input = call.encode_to_vec().into();
        for (resolved, words) in self.commands().zip(call.commands) {
            resolved.args = words.args;
            invocation.needs_space |= resolved.command.needs_space();
        }
        // The node repeats the same input under this id if the leader changes.
        let attempt = Attempt { id: random(), retried_after_ms: None, first_asked: None };
        ClientOperation::procedure(
            call.key,
            invocation,
            if group.writes { Some(attempt) } else { None },
        )
    }

    fn decode(&self, response: ClientResponse) -> Result<(Output, Vec<Reply>), RequestError> {
        let updated = response.into_updated()?;
        if updated.is_too_large {
            return Ok((
                Output { answered: vec![0; self.members.len()], ..Output::default() },
                Vec::new(),
            ));
        }
        let malformed =
            || RequestError::new(FailureKind::Indeterminate, crate::fault::malformed().why());
        let output = Output::decode(updated.output).map_err(|_| malformed())?;
        let Some(Verdict::Replies(encoded)) = &output.verdict else { return Err(malformed()) };
        let mut replies = decode_replies(encoded).ok_or_else(malformed)?;
        // A reply that went to the wrong connection would show one client's data to another.
        let counts = output.answered.iter().map(|count| *count as usize);
        if counts.len() != self.members.len()
            || counts.clone().sum::<usize>() != replies.len()
            || counts
                .zip(&self.members)
                .any(|(count, (pipeline, _))| count > pipeline.commands.len())
        {
            return Err(malformed());
        }
        if encoded.len() > MAX_SHARED_OUTPUT_BYTES && self.members.len() > 1 {
            for reply in &mut replies {
                reply.unshare();
            }
        }
        Ok((output, replies))
    }

    fn answer(self, output: &Output, replies: Vec<Reply>) {
        let mut replies = replies.into_iter();
        for ((pipeline, sender), count) in self.members.into_iter().zip(&output.answered) {
            let own: Vec<_> = replies.by_ref().take(*count as usize).collect();
            let is_contested = pipeline.awaited().is_some_and(|key| output.contested.contains(key));
            let mut rest = pipeline.commands;
            rest.drain(..own.len());
            let _ = sender.send(Returned {
                result: Ok(own),
                rest,
                has_messages: output.has_messages,
                journal: output.journal,
                is_contested,
            });
        }
    }

    fn fail(self, error: &RequestError) {
        for (pipeline, sender) in self.members {
            let _ = sender.send(Returned {
                result: Err(Box::new(error.clone())),
                rest: pipeline.commands,
                has_messages: false,
                journal: None,
                is_contested: false,
            });
        }
    }
}
