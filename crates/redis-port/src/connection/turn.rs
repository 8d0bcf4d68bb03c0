//! The commands' part of one poll: parse, start, collect and encode, as far as the limits allow.

use std::task::{Context, Poll};

use kvorum_redis::resp::Request;
use kvorum_redis::{Attribute, Error, Reply};

use super::Connection;
use crate::dispatch::{Item, Local, Step};

/// The number of requests and replies that one poll handles before other tasks get their turn.
const STEPS_PER_POLL: usize = 256;

/// What one poll has done.
#[derive(Default)]
pub(super) struct Turn {
    pub(super) steps: usize,
    pub(super) has_replied: bool,
    /// A limit has held something back, for which no wake-up is arranged.
    pub(super) is_limited: bool,
}

impl Turn {
    /// Whether one more step may be taken, if the limits on memory allow it.
    fn allows(&mut self, has_memory: bool) -> bool {
        let is_allowed = has_memory && self.steps < STEPS_PER_POLL;
        self.is_limited |= !is_allowed;
        is_allowed
    }
}

impl Connection {
    /// Moves commands and replies along until all of them wait for something.
    pub(super) fn advance(&mut self, cx: &mut Context<'_>, turn: &mut Turn) {
        let mut must_poll = true;
        loop {
            self.admit(cx, turn);
            let before = turn.steps;
            must_poll |= self.start(turn) | self.dispatcher.take_new_login();
            if std::mem::take(&mut must_poll) {
                self.collect(cx, turn);
            }
            self.reply(turn);
            let has_replied = self.pipeline.running() == 0 && self.pipeline.reply_bytes() == 0;
            self.dispatcher.report_to_tracker(has_replied);
            // Without commands or input, another round would find nothing.
            let is_idle =
                self.input.is_starved() && self.local.is_none() && self.pipeline.is_empty();
            if turn.steps == before || is_idle {
                return;
            }
        }
    }

    /// Parses requests into the pipeline, and runs the local ones whose turn has come.
    fn admit(&mut self, cx: &mut Context<'_>, turn: &mut Turn) {
        loop {
            if self.local.is_some() {
                if !self.pipeline.is_empty() || !turn.allows(self.usage().may_reply()) {
                    return;
                }
                self.run_local(cx, turn);
            }
            if self.local.is_some() || self.input.is_starved() || self.dispatcher.is_executing() {
                return;
            }
            if self.dispatcher.skips_one_reply() && !self.pipeline.is_empty() {
                return;
            }
            if !turn.allows(self.usage().may_parse(self.pipeline.len())) {
                return;
            }
            let step = match self.input.next(&self.dispatcher.limits()) {
                Ok(None) => return,
                Ok(Some(request)) => match &self.rejection {
                    Some(error) => {
                        if let Request::Command(args) = &request {
                            self.dispatcher.on_rejected(args, error);
                        }
                        Step::Local(Local::Reply(error.clone().into()))
                    }
                    None => self.dispatcher.classify(request),
                },
                Err(error) => {
                    self.dispatcher.remote.log_disconnect("it has violated the protocol");
                    self.input.discard();
                    Step::Local(Local::Reply(Error::from(error).into()))
                }
            };
            turn.steps += 1;
            self.queue(step);
        }
    }

    fn queue(&mut self, step: Step) {
        match step {
            Step::Data(access, item) => {
                let bytes = item.bytes();
                self.pipeline.push(access, item, bytes);
            }
            Step::Local(local) => self.local = Some(local),
        }
    }

    fn run_local(&mut self, cx: &mut Context<'_>, turn: &mut Turn) {
        if let Some(Local::Later(later)) = &mut self.local {
            let Poll::Ready(local) = later.as_mut().poll(cx) else { return };
            self.local = Some(local);
        }
        let Some(local) = self.local.take() else { return };
        turn.steps += 1;
        match local {
            Local::Reply(reply) => self.send(reply, turn),
            Local::Confirmed => {
                turn.has_replied = true;
                self.dispatcher.on_replied();
            }
            Local::Later(_) => unreachable!("a step waits only once"),
            Local::Command(command) => {
                // Even if the client has given up, commands without a reply may follow this one.
                let is_needed =
                    self.rejection.is_none() && command.command.has(Attribute::PreparesConnection);
                if !is_needed && let Some(error) = self.refusal() {
                    return self.send(error.into(), turn);
                }
                let step = self.dispatcher.run(command);
                self.queue(step);
                self.run_local(cx, turn);
            }
        }
    }

    /// Starts the batches that may run, and returns whether there was one.
    fn start(&mut self, turn: &mut Turn) -> bool {
        let mut has_started = false;
        while !self.pipeline.is_empty() {
            if !self.usage().may_start(self.pipeline.running()) {
                turn.is_limited = true;
                break;
            }
            if !self.dispatcher.has_reported() {
                break;
            }
            let Some(batch) = self.pipeline.start() else { break };
            turn.steps += 1;
            if let Some(error) = self.refusal() {
                self.dispatcher.on_abandoned();
                for args in batch.commands.iter().filter_map(Item::args) {
                    self.dispatcher.on_rejected(args, &error);
                }
                self.pipeline.finish(batch.id, vec![error.into(); batch.commands.len()]);
            } else {
                if self.is_abandoned {
                    self.dispatcher.account.resume();
                }
                self.dispatcher.start(batch);
                has_started = true;
            }
        }
        has_started
    }

    fn collect(&mut self, cx: &mut Context<'_>, turn: &mut Turn) {
        // A close may be behind input that is not read yet.
        if self.dispatcher.is_blocking()
            && (self.input.is_at_end() || self.input.is_paused() && self.socket.is_closed_by_peer())
        {
            self.abandon();
        }
        let usage = self.usage();
        let next = self.pipeline.next_to_reply().filter(|_| usage.may_reply());
        self.dispatcher.account.prepare(usage.total(), self.pipeline.running(), next);
        self.dispatcher.poll(cx, &mut self.finished);
        for (id, result) in self.finished.drain(..) {
            turn.steps += 1;
            let (replies, rest) = self.dispatcher.replies(result);
            self.pipeline.suspend(id, replies, rest);
        }
        if self.rejection.is_none()
            && let Some(error) = self.dispatcher.hang_up.clone()
        {
            self.dispatcher.remote.log_disconnect("its blocking command has lost its leader");
            self.reject_rest(error);
        }
    }

    fn reply(&mut self, turn: &mut Turn) {
        if self.pipeline.reply_bytes() == 0
            && self.pipeline.running() == 1
            && turn.allows(self.usage().may_reply())
            && let Some(piece) = self.dispatcher.take_piece()
        {
            turn.steps += 1;
            turn.has_replied = true;
            if self.dispatcher.wants_reply() {
                self.attach_messages();
                self.output.push_piece(piece, self.dispatcher.protocol());
            }
        }
        while self.pipeline.reply_bytes() > 0 && turn.allows(self.usage().may_reply()) {
            let Some(reply) = self.pipeline.pop_reply() else { return };
            turn.steps += 1;
            self.send(self.without_retry(reply), turn);
        }
    }

    /// Replaces `TRYAGAIN` if later commands may run. A client such as go-redis would send the
    /// whole pipeline again, and so apply those twice.
    fn without_retry(&self, reply: Reply) -> Reply {
        let has_later =
            || !self.pipeline.is_empty() || self.local.is_some() || self.input.ahead_bytes() > 0;
        match &reply {
            Reply::Error(error) if Some(error) != self.refusal().as_ref() && has_later() => {
                let why = error.as_str().strip_prefix("TRYAGAIN ");
                why.map(|why| error.reworded(format!("ERR not applied: {why}")).into())
                    .unwrap_or(reply)
            }
            _ => reply,
        }
    }

    fn send(&mut self, reply: Reply, turn: &mut Turn) {
        turn.has_replied = true;
        if let Reply::Error(error) = &reply {
            self.has_hung_up |= self.dispatcher.hang_up.as_ref() == Some(error);
        }
        if !self.has_hung_up {
            self.dispatcher.count_refusals(&reply);
            if self.dispatcher.wants_reply() {
                self.attach_messages();
                self.output.push(self.dispatcher.with_remedy(reply), self.dispatcher.protocol());
            }
        }
        self.dispatcher.on_replied();
        if self.dispatcher.is_closing() {
            self.input.discard();
        }
    }
}
