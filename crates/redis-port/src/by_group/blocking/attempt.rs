//! One attempt of a blocking command. It joins a [combined procedure](crate::shared::caller) as a
//! pipeline does, and has a request of its own if it may not join, or has not run there.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kvorum_frontend::lock;
use kvorum_frontend::memory::Permit;
use kvorum_node::FailureKind;
use kvorum_redis::Reply;
use kvorum_redis_leader::call::Mode;
use kvorum_redis_leader::tier::weight;
use kvorum_redis_leader::{Prepared, Resolved};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use crate::by_group::request::run_step;
use crate::by_group::{joined_pipeline, ranges};
use crate::db::Db;
use crate::fault::Fault;
use crate::shared::caller::{Admitted, Pop, Returned};
use crate::shared::client::ClientState;
use crate::shared::waiters::Sender;

const WHILE_UNAVAILABLE: Duration = Duration::from_millis(100);
const HAS_TASK: &str = "the task of a procedure outlasts the connections of its thread";

pub(super) struct Attempt {
    pub(super) pop: Pop,
    /// When the client stops waiting.
    pub(super) deadline: Option<Instant>,
    pub(super) waiter: u64,
}

/// How an attempt has ended.
pub(super) enum Attempted {
    Ran(Reply),
    /// The wait has ended with this reply before the command could run. The waiter has not looked
    /// at its keys, so it must leave without sleeping again, which passes its wake-up on.
    GaveUp(Reply),
}

/// What an attempt keeps while it is in a combined procedure.
struct Joined {
    /// The key that routes it.
    key: Bytes,
    since: Duration,
    _memory: Permit,
}

impl Attempt {
    /// Runs a first attempt, which no earlier waiter has to precede.
    pub(super) async fn run_now(self, db: Db<'_>, step: &mut Prepared) -> Result<Attempted, Fault> {
        let Some((admitted, joined)) = self.admit(db, step) else {
            return self.run_alone(db, step).await;
        };
        let returned = db.client.combiner().join(admitted).await.expect(HAS_TASK);
        self.finish(db, step, joined, returned).await
    }

    /// Runs the attempt of a woken waiter, after those of the earlier ones.
    pub(super) async fn run_in_turn(
        self,
        db: Db<'_>,
        step: &mut Prepared,
    ) -> Result<Attempted, Fault> {
        let client = db.client;
        let waiters = || lock(&client.shared.waiters);
        let Some((admitted, joined)) = self.admit(db, step) else {
            return self.run_alone_in_turn(db, step).await;
        };
        let (sender, mut receiver) = oneshot::channel();
        waiters().offer(self.waiter, (admitted, sender));
        let returned = loop {
            // A client that has gone must not take a job. But once another thread has taken the
            // attempt, it may pop, so the waiter must stay for the reply.
            if let Some(error) = client.ending.get()
                && waiters().withdraw(self.waiter)
            {
                return Err(error.clone().into());
            }
            send_turn(client);
            tokio::select! {
                biased;
                returned = &mut receiver => break returned,
                () = client.wake.notified() => {}
            }
        };
        // The procedure's task may be on another thread, which ends when the node stops.
        let why = || Fault::Indeterminate("the node has stopped".to_owned(), None);
        self.finish(db, step, joined, returned.map_err(|_| why())?).await
    }

    /// Runs the command once, and waits for that as long as the client would wait for an element.
    pub(super) async fn run_alone(
        &self,
        db: Db<'_>,
        step: &mut Prepared,
    ) -> Result<Attempted, Fault> {
        let mut db = db;
        db.awaited = self.pop.awaited.as_ref();
        let mode = if self.pop.is_resumed { Mode::Resumed } else { Mode::Pipeline };
        loop {
            let started = Instant::now();
            match run_step(db, step, mode).await {
                Err(Fault::Unavailable(..)) if db.has_journals() => {}
                Ok(reply) => {
                    lock(&db.shared().waiters).fairness.on_attempt(started.elapsed());
                    return Ok(Attempted::Ran(reply));
                }
                Err(fault) => return Err(fault),
            }
            if let Some(error) = db.client.ending.get() {
                return Err(error.clone().into());
            }
            if let Some(reply) = lock(&db.shared().waiters).take_interruption(self.waiter) {
                return Ok(Attempted::GaveUp(reply));
            }
            if is_past(self.deadline) {
                return Ok(Attempted::GaveUp(Reply::NullArray));
            }
            lock(&db.shared().waiters).set_blocked(self.waiter);
            sleep(WHILE_UNAVAILABLE).await;
        }
    }

    async fn run_alone_in_turn(&self, db: Db<'_>, step: &mut Prepared) -> Result<Attempted, Fault> {
        let waiters = || lock(&db.shared().waiters);
        waiters().ask_for_turn(self.waiter);
        while !waiters().take_turn_alone(self.waiter) {
            db.client.wake.notified().await;
        }
        // The connection submits the request before its task runs again.
        let submitted = async {
            tokio::task::yield_now().await;
            waiters().on_sent(Sender::Waiter(self.waiter));
        };
        tokio::join!(self.run_alone(db, step), submitted).0
    }

    fn admit(&self, db: Db<'_>, step: &Prepared) -> Option<(Admitted, Joined)> {
        // The leader of an earlier version would not know that a part is resumed.
        if db.client.ending.get().is_some() || !ranges::is_upgraded(db.shared()) {
            return None;
        }
        let commands = &mut vec![Resolved { command: step.command, args: step.args.clone() }];
        let since = db.host().elapsed();
        let (mut admitted, permit) =
            joined_pipeline::admit(db.client, db.database, commands, None, since)?;
        admitted.pop = Some(self.pop.clone());
        let joined = Joined { key: admitted.key.clone(), since, _memory: permit };
        Some((admitted, joined))
    }

    async fn finish(
        &self,
        db: Db<'_>,
        step: &mut Prepared,
        joined: Joined,
        returned: Returned,
    ) -> Result<Attempted, Fault> {
        let mut replies = match returned.result {
            Ok(replies) if !replies.is_empty() => replies,
            // It may have popped, so it must not run again.
            Err(error) if error.kind == FailureKind::Indeterminate => return Err((*error).into()),
            // A refusal may be due to another connection's command.
            _ => {
                drop(joined);
                return self.run_alone(db, step).await;
            }
        };
        db.client.account.expect(weight(&replies));
        if returned.has_messages
            && let Some(feed) = db.shared().feed_of(db.database, &joined.key)
        {
            db.client.note_messages(feed, returned.journal);
        }
        let fairness = &mut lock(&db.shared().waiters).fairness;
        fairness.on_attempt(db.host().elapsed().saturating_sub(joined.since));
        if let Some(key) = &self.pop.awaited {
            fairness.set_contested(&(db.database, key.clone()), returned.is_contested);
        }
        Ok(Attempted::Ran(replies.swap_remove(0)))
    }
}

pub(super) fn is_past(deadline: Option<Instant>) -> bool {
    deadline.is_some_and(|deadline| deadline <= Instant::now())
}

/// Hands the attempts of all woken waiters to this thread's combiner, if they are all prepared.
fn send_turn(client: &ClientState) {
    let attempts = lock(&client.shared.waiters).take_turn();
    if attempts.is_empty() {
        return;
    }
    for attempt in attempts {
        client.combiner().add(attempt);
    }
    // A thread starts its tasks in order, so the combiner's calls have left when this one runs.
    let shared = Arc::clone(&client.shared);
    tokio::spawn(async move { lock(&shared.waiters).on_sent(Sender::Combiner) });
}
