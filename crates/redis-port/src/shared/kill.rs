//! `SCRIPT KILL`. A script runs on its leader, which may be any node, so the command travels as a
//! question to all nodes, like those of `PUBSUB`.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use kvorum_frontend::lock;
use kvorum_node::broadcast::{Audience, Topic};
use kvorum_redis_leader::messages::{Answer, Question};
use prost::Message;
use slab::Slab;

use crate::channels::Channels;

/// The scripts on this node's workers: the database of each, and the flag that stops it.
#[derive(Debug, Default)]
pub(crate) struct RunningScripts(Mutex<Slab<(u8, Arc<AtomicBool>)>>);

impl RunningScripts {
    pub(crate) fn run<T>(
        &self,
        database: u8,
        kill: &Arc<AtomicBool>,
        task: impl FnOnce() -> T,
    ) -> T {
        let index = lock(&self.0).insert((database, Arc::clone(kill)));
        let result = task();
        lock(&self.0).remove(index);
        result
    }

    /// Returns whether there was one.
    pub(crate) fn kill(&self, databases: &[u8]) -> bool {
        let mut has_killed = false;
        for (_, (database, kill)) in &*lock(&self.0) {
            if databases.contains(database) {
                kill.store(true, Ordering::Relaxed);
                has_killed = true;
            }
        }
        has_killed
    }
}

/// Takes the requests to kill out of what other nodes send to the subscribers.
#[derive(Debug)]
pub(crate) struct NodeAudience {
    pub(super) channels: Arc<Channels>,
    pub(super) scripts: Arc<RunningScripts>,
}

impl Audience for NodeAudience {
    fn answer(&self, question: &Bytes) -> Bytes {
        let kill_in = Question::decode(question.clone()).unwrap_or_default().kill_in;
        if kill_in.is_empty() {
            return self.channels.answer(question);
        }
        let answer = Answer { has_killed: self.scripts.kill(&kill_in), ..Answer::default() };
        answer.encode_to_vec().into()
    }

    fn deliver(&self, messages: &[Bytes]) -> Vec<u64> {
        self.channels.deliver(messages)
    }

    fn interest(&self) -> Option<Vec<Topic>> {
        self.channels.interest()
    }

    fn topics(&self, message: &Bytes) -> Vec<Topic> {
        self.channels.topics(message)
    }

    fn lost(&self, ago: Duration) {
        self.channels.lost(ago);
    }

    fn lost_topics(&self, topics: &[Topic], ago: Duration) {
        self.channels.lost_topics(topics, ago);
    }
}
