//! Coordinates `kvctl why`, which shows each replica's durable record of a key and the hints
//! pending for it. Every replica is queried once, even if it appears to be down, and members are
//! queried for hints (`why/hints.rs`). The response contains the results that arrive in time. Any
//! node can coordinate it.

mod hints;

use core::time::Duration;

use kvorum_cluster::StoreError;
use kvorum_journal::Row;
use kvorum_record::{NodeId, Record, StoredKey};
use prost::Message;

use super::preference::Preference;
use super::{ChildResult, Coordinator, Env};
use crate::shard::context::{Context, NoResponse, Origin};
use crate::shard::operation::InFlight;
use crate::strong::journal::record_of;
use crate::{Body, ClientResponse, Explanation, Holding, Op};

pub(crate) use hints::{HintsOfKey, WhyHints};

/// One replica's record, or the reason why it is unavailable.
type Answer = Result<Option<Record>, String>;

#[derive(Debug)]
pub(crate) struct Why {
    op: Op,
    origin: Origin,
    preference: Preference,
    key: StoredKey,
    /// Deadline for responses.
    until: Duration,
    /// Indexed by position; `None` while outstanding.
    answers: Vec<Option<Answer>>,
    /// `None` until the hint query completes.
    hints: Option<HintsOfKey>,
}

impl Why {
    pub(crate) fn new(
        cx: &Context,
        origin: Origin,
        preference: Preference,
        key: StoredKey,
        deadline: Duration,
    ) -> Self {
        // Wait only half the timeout, so that partial results still reach the client.
        let now = cx.now().elapsed;
        let until = now.saturating_add(deadline.saturating_sub(now) / 2);
        let answers = vec![None; preference.len()];
        let key = if cx.view().catalog.has_journals(key.keyspace()) {
            StoredKey::new(key.keyspace(), key.partition(), &Row::register(&key.key()))
        } else {
            key
        };
        Self { op: Op::UNNAMED, origin, preference, key, until, answers, hints: None }
    }

    fn ask(&mut self, env: &mut Env<'_>, replica: usize) {
        let (op, key, until) = (self.op, self.key.clone(), self.until);
        if !self.preference.is_me(replica) {
            let (node, row) = self.preference.address(replica);
            let message = Body::Read { op, key, known: None, fallback_for: None };
            env.cx.ask(node, row, until, message);
        } else if let Err(error) = env.store.load(env.cx, op, key, until) {
            self.on_loaded(env, Err(error));
        }
    }

    /// Records a replica's first response, and finishes if it was the last one outstanding.
    fn on_reply(&mut self, cx: &mut Context, replica: Option<usize>, answer: Answer) {
        if let Some(replica) = replica {
            let is_row = cx.view().catalog.has_journals(self.key.keyspace());
            let unpack = |record: &Record| {
                Some(record_of(
                    record.ballot().filter(|_| is_row)?,
                    &Row::decode(record.entry()?.value).ok()?,
                ))
            };
            self.answers[replica]
                .get_or_insert(answer.map(|held| held.as_ref().and_then(unpack).or(held)));
        }
        self.finish_if_complete(cx);
    }

    fn finish_if_complete(&mut self, cx: &mut Context) {
        if self.answers.iter().any(Option::is_none) {
            return;
        }
        let Some(hints) = self.hints.take() else { return };
        let answers = core::mem::take(&mut self.answers).into_iter().flatten().enumerate();
        let holdings = answers.map(|(position, held)| {
            let node = self.preference.replica(position).id;
            Holding { node, held, hints: hints.kept_for(node) }
        });
        let replicas = holdings.collect();
        let result =
            Explanation { replicas, silent: hints.unresponsive(), unasked: hints.unasked() };
        cx.respond(self.origin, ClientResponse::Why(result));
        cx.end();
    }
}

impl InFlight<Coordinator> for Why {
    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        env.cx.wake_at(self.until, op);
        let hints = WhyHints::new(env.cx, op, &self.preference, self.key.clone(), self.until);
        env.spawn(hints);
        for replica in 0..self.preference.len() {
            self.ask(env, replica);
        }
    }

    fn waits_for(&self, node: NodeId) -> bool {
        let replica = self.preference.position_of(node);
        replica.is_some_and(|replica| self.answers.get(replica).is_some_and(Option::is_none))
    }

    fn on_loaded(&mut self, env: &mut Env<'_>, found: Result<Option<Record>, StoreError>) {
        self.on_reply(env.cx, Some(0), found.map_err(|error| error.to_string()));
    }

    fn on_response(&mut self, env: &mut Env<'_>, from: NodeId, answer: Body) {
        if let Body::ReadReply { record, .. } = answer {
            self.on_reply(env.cx, self.preference.position_of(from), Ok(record));
        }
    }

    fn on_no_response(&mut self, env: &mut Env<'_>, from: NodeId, why: NoResponse) {
        let why = match why {
            NoResponse::Rejected(failure) => failure.message,
            NoResponse::Unsent | NoResponse::Lost => {
                "it was unreachable or disconnected".to_owned()
            }
        };
        self.on_reply(env.cx, self.preference.position_of(from), Err(why));
    }

    fn on_child_result(&mut self, env: &mut Env<'_>, result: ChildResult) {
        if let ChildResult::Hints(hints) = result {
            self.hints = Some(hints);
            self.finish_if_complete(env.cx);
        }
    }

    fn on_timeout(&mut self, env: &mut Env<'_>) {
        let now = env.cx.now().elapsed;
        if now < self.until {
            return env.cx.wake_at(self.until, self.op);
        }
        for answer in &mut self.answers {
            answer.get_or_insert_with(|| Err("it did not respond in time".to_owned()));
        }
        self.finish_if_complete(env.cx);
    }
}
