//! The publishers and subscribers of a process, in runs with journals.

use core::time::Duration;
use std::sync::mpsc::Sender;

use bytes::Bytes;
use kvorum_node::broadcast::{Audience, Broadcast};
use kvorum_node::{ClientOperation, ClientRef, ClientRequest, DEFAULT_KEYSPACE, ShardInput};

use super::Process;
use crate::disk::Disk;
use crate::environment::Environment;
use crate::strong::messages::Post;
use crate::verdict::watch::Place;

/// The session of all broadcasts, whose requests have the ids of their messages.
pub(super) const PUBLISHER: u64 = u64::MAX;
/// Per-mille share of the clients' requests that a broadcast accompanies.
const BROADCASTS: u16 = 80;

#[derive(Debug)]
pub(super) struct Subscribers(pub(super) Sender<Heard>);

#[derive(Debug)]
pub(super) enum Heard {
    Message(Post),
    Loss { ago: Duration },
}

impl Subscribers {
    fn hear(&self, heard: Heard) {
        self.0.send(heard).expect("a shard runs only within its process");
    }
}

impl Audience for Subscribers {
    fn deliver(&self, messages: &[Bytes]) -> Vec<u64> {
        messages.iter().for_each(|message| self.hear(Heard::Message(Post::decode(message))));
        vec![1; messages.len()]
    }

    fn answer(&self, _: &Bytes) -> Bytes {
        Bytes::new()
    }

    fn lost(&self, ago: Duration) {
        self.hear(Heard::Loss { ago });
    }
}

impl Process {
    pub(super) fn broadcast_by_chance(&mut self, disk: &mut Disk, env: &mut Environment) {
        let is_enabled =
            env.strong.is_some_and(|strong| strong.has_journals && strong.script.is_none());
        if !is_enabled || env.faults_ended || !env.disk_random.permille(BROADCASTS) {
            return;
        }
        let shard = env.disk_random.index(self.shards.len());
        let post = env.messages.next_broadcast(Place { host: self.host, shard }, env.now);
        let operation = ClientOperation::Broadcast(Broadcast::Publish(vec![post.encode()]));
        let request = ClientRequest::new(DEFAULT_KEYSPACE, Duration::from_secs(1), operation);
        let from = ClientRef { session: PUBLISHER, request: post.id };
        self.turn(shard, ShardInput::Client { from, request }, disk, env);
    }

    pub(super) fn check_heard(&self, env: &mut Environment) {
        for heard in self.heard.try_iter() {
            env.trace.record(env.now, format_args!("n{} hears {heard:?}", self.host));
            match heard {
                Heard::Message(post) => {
                    env.coverage.messages += 1;
                    env.messages.receive(self.host, post);
                }
                Heard::Loss { ago } => {
                    env.messages.signal_loss(self.host, env.now.saturating_sub(ago));
                }
            }
        }
    }
}
