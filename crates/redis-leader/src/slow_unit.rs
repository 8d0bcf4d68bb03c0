//! Evaluates a unit on a worker thread, which asks the shard for each row that it lacks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};

use bytes::Bytes;
use kvorum_journal::{Miss, Page, Range, Row, Transaction};
use kvorum_node::ShardInput;

use super::leader::Interpreter;
use super::unit::{self, Evaluated, Scope, Source, Stop};
use super::{Step, declared_keys};
use crate::frontend::redis::store::evaluator::{SMALLER, Tier};
use crate::runtime::mailbox::{Mail, Mailbox};

/// The shard's end. Once it is dropped, the unit stops at its next read.
#[derive(Debug)]
pub(super) struct Worker {
    requests: Receiver<Request>,
    unanswered: Option<Request>,
}

#[derive(Debug)]
enum Request {
    Row(Bytes, Sender<Option<Row>>),
    Scan(Range, Sender<Page>),
    Page(u128, u32, Sender<Option<Bytes>>),
    Finish(Result<Evaluated, Stop>),
}

/// The thread's end.
struct Remote {
    declared: BTreeMap<Bytes, Option<Row>>,
    count: u64,
    requests: Sender<Request>,
    mailbox: Arc<Mailbox>,
}

impl Worker {
    pub(super) fn start(
        interpreter: &Interpreter,
        steps: &[Step],
        scope: Scope,
        rows: &mut Transaction<'_>,
    ) -> Result<Self, Miss> {
        let declared = declared_keys(steps)
            .map(|key| Ok((key.clone(), rows.get(key)?.cloned())))
            .collect::<Result<_, Miss>>()?;
        let (sender, requests) = channel();
        let Interpreter { runtime, mailbox, .. } = interpreter.clone();
        let mut remote = Remote { declared, count: rows.counts().keys, requests: sender, mailbox };
        let steps = steps.to_vec();
        interpreter.runtime.workers.spawn_now(move || {
            let mut tier = Tier::worker(runtime.limits.command);
            let mut result = unit::evaluate(&steps, &mut remote, scope, &mut tier, &runtime);
            if tier.budget.lacks_memory() {
                result = Err(Stop::Refused(
                    runtime.limits.too_large(tier.budget.remedy().unwrap_or(SMALLER)),
                ));
            }
            remote.send(Request::Finish(result));
        });
        Ok(Self { requests, unanswered: None })
    }

    /// Serves the thread until it has finished. `None` if it has not started.
    pub(super) fn poll(
        &mut self,
        rows: &mut Transaction<'_>,
    ) -> Result<Option<Result<Evaluated, Stop>>, Miss> {
        match self.unanswered.take().map_or_else(|| self.requests.try_recv(), Ok) {
            Ok(Request::Finish(result)) => return Ok(Some(result)),
            Err(TryRecvError::Disconnected) => return Ok(None),
            request => self.unanswered = request.ok(),
        }
        match &self.unanswered {
            Some(Request::Row(key, answer)) => drop(answer.send(rows.get(key)?.cloned())),
            Some(Request::Scan(range, answer)) => drop(answer.send(rows.scan(range)?.clone())),
            Some(Request::Page(id, number, answer)) => {
                drop(answer.send(rows.get_page(*id, *number)?));
            }
            _ => {}
        }
        self.unanswered = None;
        Err(Miss::BUSY)
    }
}

impl Remote {
    fn send(&self, request: Request) {
        let _ = self.requests.send(request);
        self.mailbox.post([Mail::Input(ShardInput::Resume)]);
    }

    fn ask<T>(&self, request: impl FnOnce(Sender<T>) -> Request) -> Option<T> {
        let (sender, answer) = channel();
        self.send(request(sender));
        answer.recv().ok()
    }
}

impl Source for Remote {
    fn row(&mut self, key: &Bytes) -> Option<Option<Row>> {
        self.declared
            .get(key)
            .cloned()
            .or_else(|| self.ask(|answer| Request::Row(key.clone(), answer)))
    }

    fn scan(&mut self, range: Range) -> Option<Page> {
        self.ask(|answer| Request::Scan(range, answer))
    }

    fn count(&mut self) -> Option<u64> {
        Some(self.count)
    }

    fn page(&mut self, id: u128, number: u32) -> Option<Option<Bytes>> {
        self.ask(|answer| Request::Page(id, number, answer))
    }
}
