//! The publishers and subscribers of a process, in runs with journals.

use core::time::Duration;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Sender;

use bytes::Bytes;
use kvorum_cluster::DEFAULT_KEYSPACE;
use kvorum_node::broadcast::{Audience, Broadcast, Topic};
use kvorum_node::{ClientOperation, ClientRef, ClientRequest, ShardInput};

use super::Process;
use crate::disk::Disk;
use crate::environment::Environment;
use crate::strong::StrongScenario;
use crate::strong::messages::Post;
use crate::strong::messages::subscriptions::Article;
use crate::verdict::watch::Place;

/// The session of all broadcasts, whose requests have the ids of their messages.
pub(super) const PUBLISHER: u64 = u64::MAX;
/// The same for subscriptions.
pub(super) const SUBSCRIBER: u64 = u64::MAX - 1;
/// Per-mille share of the clients' requests that a broadcast accompanies.
const BROADCASTS: u16 = 80;

/// Whether a process has a subscriber for each topic.
pub(super) type Topics = [AtomicBool; 3];

#[derive(Debug)]
pub(super) struct Subscribers {
    pub(super) listener: Sender<Heard>,
    pub(super) topics: Arc<Topics>,
}

#[derive(Debug)]
pub(super) enum Heard {
    Message(Post),
    Article(Article),
    Loss { ago: Duration },
    TopicLoss { topics: Vec<Topic>, ago: Duration },
}

impl Subscribers {
    fn wants(&self, topic: Topic) -> bool {
        self.topics[usize::from(topic)].load(Ordering::Relaxed)
    }

    fn hear(&self, heard: Heard) {
        self.listener.send(heard).expect("a shard runs only within its process");
    }
}

impl Audience for Subscribers {
    fn deliver(&self, messages: &[Bytes]) -> Vec<u64> {
        let mut counts = Vec::new();
        for message in messages {
            let article = Article::decode(message);
            self.hear(
                article.map_or_else(|| Heard::Message(Post::decode(message)), Heard::Article),
            );
            counts.push(u64::from(article.is_none_or(|article| self.wants(article.topic))));
        }
        counts
    }

    fn interest(&self) -> Option<Vec<Topic>> {
        Some((0..self.topics.len() as Topic).filter(|topic| self.wants(*topic)).collect())
    }

    fn topics(&self, message: &Bytes) -> Vec<Topic> {
        Vec::from_iter(Article::decode(message).map(|article| article.topic))
    }

    fn answer(&self, _: &Bytes) -> Bytes {
        Bytes::new()
    }

    fn lost_topics(&self, topics: &[Topic], ago: Duration) {
        self.hear(Heard::TopicLoss { topics: topics.to_vec(), ago });
    }

    fn lost(&self, ago: Duration) {
        self.hear(Heard::Loss { ago });
    }
}

impl Process {
    pub(super) fn broadcast_by_chance(&mut self, disk: &mut Disk, env: &mut Environment) {
        let is_enabled =
            env.strong.is_some_and(|strong| strong.has_journals && strong.script.is_none());
        if !is_enabled || env.faults_ended {
            return;
        }
        if env.strong.is_some_and(|strong| strong.scenario == Some(StrongScenario::Centres)) {
            self.use_topic(disk, env);
        }
        if !env.disk_random.permille(BROADCASTS) {
            return;
        }
        let shard = env.disk_random.index(self.shards.len());
        let post = env.messages.next_broadcast(Place { host: self.host, shard }, env.now);
        let publish = Broadcast::Publish(vec![post.encode()]);
        self.turn(shard, input(PUBLISHER, post.id, publish), disk, env);
    }

    /// Publishes under a random topic, or begins or ends a subscription to it.
    fn use_topic(&mut self, disk: &mut Disk, env: &mut Environment) {
        let topic = env.disk_random.index(self.topics.len()) as Topic;
        let id = env.messages.next_id();
        if env.disk_random.permille(850) {
            let shard = env.disk_random.index(self.shards.len());
            let article = Article { topic, id };
            env.messages.subscriptions.publish(Place { host: self.host, shard }, article);
            let publish = Broadcast::Publish(vec![article.encode()]);
            self.turn(shard, input(PUBLISHER, id, publish), disk, env);
        } else if self.topics[usize::from(topic)].fetch_not(Ordering::Relaxed) {
            env.messages.subscriptions.end(self.host, topic);
        } else {
            env.messages.subscriptions.begin(self.host, topic, id);
            self.turn(0, input(SUBSCRIBER, id, Broadcast::Subscribe(vec![topic])), disk, env);
        }
    }

    pub(super) fn check_heard(&self, env: &mut Environment) {
        let has_ranges = env.strong.is_some_and(|strong| strong.has_ranges);
        for heard in self.heard.try_iter() {
            env.trace.record(env.now, format_args!("n{} hears {heard:?}", self.host));
            match heard {
                Heard::Message(post) => {
                    env.coverage.messages += 1;
                    if env.messages.is_outdated_and_out_of_order(self.host, post) {
                        env.coverage.outdated_messages_out_of_order += 1;
                    }
                    env.messages.receive(self.host, post, has_ranges);
                }
                Heard::Article(article) => env.messages.receive_article(self.host, article),
                Heard::TopicLoss { topics, ago } => {
                    let until = env.now.saturating_sub(ago);
                    env.messages.subscriptions.signal_loss(self.host, Some(&topics), until);
                }
                Heard::Loss { ago } => {
                    env.messages.signal_loss(self.host, env.now.saturating_sub(ago));
                    if ago.is_zero() && has_ranges {
                        env.messages.allow_outdated(self.host);
                    }
                }
            }
        }
    }
}

fn input(session: u64, id: u64, broadcast: Broadcast) -> ShardInput {
    let operation = ClientOperation::Broadcast(broadcast);
    let request = ClientRequest::new(DEFAULT_KEYSPACE, Duration::from_secs(1), operation);
    ShardInput::Client { from: ClientRef { session, request: id }, request }
}
