//! Combines the pipelines that one thread's connections have ready for a group into one call. The
//! protocol encodes that call, and divides its result.
//!
//! The first pipeline spawns the task that sends it. That runs after all connections that are ready
//! already, so no command waits for others to arrive. The calls of a group leave in order.

pub mod stride;

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};

use tokio::sync::oneshot;

use crate::lock;

/// A protocol's side of a [`Combiner`].
pub trait Caller: Send + Sync + Sized + 'static {
    /// What the pipelines of a call have in common.
    type Group: Copy + Ord + Send + 'static;
    type Pipeline: Send + 'static;
    type Returned: Send + 'static;

    /// A call takes no further pipeline once it has reached either of these limits.
    const FULL: Size;

    fn group(pipeline: &Self::Pipeline) -> Self::Group;

    fn size(pipeline: &Self::Pipeline) -> Size;

    /// Sends one call, and answers its members. There is at least one, and the earliest is first.
    fn call(
        &self,
        group: Self::Group,
        members: Vec<Member<Self>>,
    ) -> impl Future<Output = ()> + Send;
}

/// A pipeline in a call, and the channel for its result.
pub type Member<C> = (<C as Caller>::Pipeline, oneshot::Sender<<C as Caller>::Returned>);

/// The size of a pipeline or a call.
#[derive(Clone, Copy, Default)]
pub struct Size {
    pub arguments: usize,
    /// The memory that it is expected to need.
    pub bytes: usize,
}

/// One for each shard thread, so its lock is never contended.
pub struct Combiner<C: Caller> {
    caller: C,
    /// The calls that have not left. Each has a task, and all but a group's last are full.
    open: Mutex<BTreeMap<C::Group, VecDeque<OpenCall<C>>>>,
}

struct OpenCall<C: Caller> {
    members: Vec<Member<C>>,
    size: Size,
}

impl<C: Caller> Combiner<C> {
    pub fn new(caller: C) -> Arc<Self> {
        Arc::new(Self { caller, open: Mutex::default() })
    }

    /// Adds a pipeline to the next call of its group. Dropping the receiver withdraws it, unless
    /// that call has begun.
    pub fn join(self: &Arc<Self>, pipeline: C::Pipeline) -> oneshot::Receiver<C::Returned> {
        let (sender, receiver) = oneshot::channel();
        self.add((pipeline, sender));
        receiver
    }

    /// Like [`Self::join`], for a pipeline whose connection already has the receiver.
    pub fn add(self: &Arc<Self>, member: Member<C>) {
        let group = C::group(&member.0);
        let size = C::size(&member.0);
        let mut open = lock(&self.open);
        let calls = open.entry(group).or_default();
        let has_room = |call: &&mut OpenCall<C>| {
            call.size.arguments < C::FULL.arguments && call.size.bytes < C::FULL.bytes
        };
        if let Some(call) = calls.back_mut().filter(has_room) {
            call.size.arguments += size.arguments;
            call.size.bytes += size.bytes;
            call.members.push(member);
        } else {
            calls.push_back(OpenCall { members: vec![member], size });
            tokio::spawn(Arc::clone(self).send(group));
        }
    }

    fn take_oldest(&self, group: C::Group) -> Option<OpenCall<C>> {
        let mut open = lock(&self.open);
        let calls = open.get_mut(&group)?;
        let oldest = calls.pop_front();
        if calls.is_empty() {
            open.remove(&group);
        }
        oldest
    }

    async fn send(self: Arc<Self>, group: C::Group) {
        // No pipeline joins once the request has begun. The quorum that confirms the leader's term
        // is thus asked after the last read has arrived.
        let mut call = self.take_oldest(group).expect("each call has one task");
        // The commands of a connection that has ended must not start.
        call.members.retain(|(_, sender)| !sender.is_closed());
        if !call.members.is_empty() {
            self.caller.call(group, call.members).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Answers each pipeline with all those of its call. The first letter is the group.
    struct Echo;

    impl Caller for Echo {
        type Group = u8;
        type Pipeline = &'static str;
        type Returned = Vec<&'static str>;

        const FULL: Size = Size { arguments: 3, bytes: 10 };

        fn group(pipeline: &Self::Pipeline) -> u8 {
            pipeline.as_bytes()[0]
        }

        fn size(pipeline: &Self::Pipeline) -> Size {
            Size { arguments: 1, bytes: pipeline.len() }
        }

        async fn call(&self, _: u8, members: Vec<Member<Self>>) {
            let all: Vec<_> = members.iter().map(|(pipeline, _)| *pipeline).collect();
            for (_, sender) in members {
                let _ = sender.send(all.clone());
            }
        }
    }

    #[tokio::test]
    async fn the_pipelines_of_a_group_share_a_call_until_it_is_full() {
        let combiner = Combiner::new(Echo);
        let pipelines = ["a1", "b1", "a2", "a3", "a4", "b2 is large", "b3"];
        let [a1, b1, _a2, _a3, a4, _b2, b3] = pipelines.map(|pipeline| combiner.join(pipeline));
        assert_eq!(a1.await.unwrap(), ["a1", "a2", "a3"]);
        assert_eq!(a4.await.unwrap(), ["a4"]);
        assert_eq!(b1.await.unwrap(), ["b1", "b2 is large"]);
        assert_eq!(b3.await.unwrap(), ["b3"]);
    }

    #[tokio::test]
    async fn the_pipeline_of_a_connection_that_has_ended_does_not_start() {
        let combiner = Combiner::new(Echo);
        drop(combiner.join("a1"));
        assert_eq!(combiner.join("a2").await.unwrap(), ["a2"]);
    }
}
