//! Applies a replication stream to the mirrors in batches, has stale keys read again, and catches
//! up after a stop request.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use kvorum_client::Bytes;

use super::decoder::{Decoder, Received};
use super::lag::Lag;
use super::link::source_offset;
use super::mirror::{Mirror, Position, STALE_SAMPLE};
use super::mirrors::Mirrors;
use super::plan::{Call, Plan, plan};
use super::replica::{Stream, copy_again};
use super::reread::Rereader;
use super::{FollowError, FollowEvent, FollowStatus, RETRY_PAUSE, Session};
use crate::import::redis::connection::Reply;
use crate::import::redis::error::{MAX_KEY_BYTES, key_objection};
use crate::import::store::unix_ms;
use crate::{RedisError, RedisSource};

/// The limits of the commands that are read between two commits.
const BATCH_COMMANDS: usize = 512;
const BATCH_BYTES: u64 = 1 << 20;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
/// How often idle databases store the position, which the source's backlog must still cover when
/// the stream is resumed.
const POSITION_INTERVAL: Duration = Duration::from_secs(1);
const MAX_KEY_LIST_BYTES: usize = 16 << 20;

pub(super) struct Applier<'a> {
    session: &'a Session<'a>,
    mirrors: &'a mut Mirrors,
    stream: &'a Stream,
    /// Bytes from the spool that the decoder has yet to get.
    input: Bytes,
    decoder: Decoder,
    /// The end of the last command that was queued.
    position: Position,
    is_in_transaction: bool,
    rereaders: BTreeMap<u32, Rereader>,
    /// For questions about the stream.
    source: Option<RedisSource>,
    /// After a failure, the source is not asked again before this time.
    source_retry_at: Instant,
    lag: Lag,
    sample_at: Instant,
    /// The source's offset after the stop request.
    stop_offset: Option<u64>,
}

impl<'a> Applier<'a> {
    pub(super) fn new(
        session: &'a Session<'a>,
        mirrors: &'a mut Mirrors,
        stream: &'a Stream,
        position: Position,
    ) -> Applier<'a> {
        Applier {
            session,
            mirrors,
            stream,
            input: Bytes::new(),
            decoder: Decoder::default(),
            position,
            is_in_transaction: false,
            rereaders: BTreeMap::new(),
            source: None,
            source_retry_at: Instant::now(),
            lag: Lag::default(),
            sample_at: Instant::now(),
            stop_offset: None,
        }
    }

    /// Returns once the copy has caught up after a stop request.
    pub(super) async fn run(mut self) -> Result<(), FollowError> {
        let run = self.session.run;
        // A run that has reported that it has caught up must be able to resume.
        self.mirrors.push_position(Some(&self.position));
        self.mirrors.commit(run).await?;
        let mut position_due_at = Instant::now() + POSITION_INTERVAL;
        loop {
            self.position.history = Rc::clone(&self.stream.history.borrow());
            let is_stop_new = run.is_stopping() && self.stop_offset.is_none();
            if is_stop_new || self.sample_at <= Instant::now() {
                self.sample().await?;
            }
            let has_read = self.read_batch().await?;
            if position_due_at <= Instant::now() {
                self.mirrors.push_position(Some(&self.position));
                position_due_at = Instant::now() + POSITION_INTERVAL;
            }
            self.mirrors.commit(run).await?;
            self.stream.applied.set(self.position.offset);
            let has_caught_up = self.stop_offset.is_some_and(|stop| stop <= self.position.offset);
            if has_caught_up && !self.is_in_transaction {
                return self.finish().await;
            }
            self.reread(Some(self.position.clone())).await?;
            if has_read || self.mirrors.iter().any(Mirror::has_queued) {
                tokio::task::yield_now().await;
                continue;
            }
            let stop_requested = run.stop_requested.notified();
            // The request may have come since the start of this round.
            if run.is_stopping() && !is_stop_new && self.stop_offset.is_none() {
                continue;
            }
            tokio::select! {
                () = self.stream.spool.pushed() => {}
                () = stop_requested => {}
                () = tokio::time::sleep(SAMPLE_INTERVAL) => {}
            }
        }
    }

    /// Reads the remaining stale keys without following the stream further, because under
    /// continued writes there would always be new ones. Their values may be newer than the
    /// position, so that is given up with the first of them.
    async fn finish(&mut self) -> Result<(), FollowError> {
        self.rereaders.values_mut().for_each(Rereader::forget);
        while self.mirrors.stale_count() > 0 {
            tokio::time::sleep_until(self.source_retry_at.into()).await;
            self.reread(None).await?;
            self.mirrors.commit(self.session.run).await?;
        }
        Ok(())
    }

    /// Asks for the source's offset, and reports the lag.
    async fn sample(&mut self) -> Result<(), FollowError> {
        let asked_at = Instant::now();
        self.sample_at = asked_at + SAMPLE_INTERVAL;
        // The offset is that of the stop only if the request has come before the question.
        let is_stopping = self.session.run.is_stopping();
        let mut status = FollowStatus::default();
        if self.source_retry_at <= asked_at {
            let asking = async {
                let source = self.session.connected(&mut self.source, 0).await?;
                source_offset(source, &self.position).await
            };
            match asking.await {
                Ok(offset) => {
                    self.lag.add_sample(offset, asked_at);
                    self.lag.reach(self.position.offset);
                    status.bytes_behind = offset - self.position.offset;
                    if is_stopping {
                        self.stop_offset.get_or_insert(offset);
                    }
                }
                Err(error) => self.tolerate(error.into())?,
            }
        }
        let now = Instant::now();
        status.stale_keys = self.mirrors.stale_count();
        status.time_behind = self.lag.time_behind(now);
        status.is_caught_up = self.lag.is_recent(now) && status.stale_keys <= STALE_SAMPLE as u64;
        self.session.report(status);
        Ok(())
    }

    /// A question to the source may fail while the spool still has commands to apply.
    fn tolerate(&mut self, error: FollowError) -> Result<(), FollowError> {
        self.source = None;
        self.source_retry_at = Instant::now() + RETRY_PAUSE;
        self.session.run.tolerate(error)
    }

    /// Has each mirror read some stale keys, and queues the values that are due at `position`.
    async fn reread(&mut self, position: Option<Position>) -> Result<(), FollowError> {
        if Instant::now() < self.source_retry_at {
            return Ok(());
        }
        let mut result = Ok(());
        for mirror in self.mirrors.iter_mut() {
            let rereader = self.rereaders.entry(mirror.database).or_default();
            result = rereader.read(self.session, mirror, &self.position, position.is_none()).await;
            if result.is_err() {
                break;
            }
            rereader.release(mirror, position.as_ref());
        }
        result.or_else(|error| self.tolerate(error))
    }

    /// Queues the calls of some commands, and returns whether there were any.
    async fn read_batch(&mut self) -> Result<bool, FollowError> {
        let start = self.position.offset;
        for _ in 0..BATCH_COMMANDS {
            let Some(command) = self.next_command()? else { break };
            let end =
                Position { offset: self.position.offset + command.length, ..self.position.clone() };
            self.queue(&command, &end).await?;
            self.position.offset = end.offset;
            self.lag.reach(end.offset);
            for (database, rereader) in &mut self.rereaders {
                let mirror = self.mirrors.get_mut(*database).expect("a rereader has a mirror");
                rereader.release(mirror, Some(&self.position));
            }
            if end.offset - start >= BATCH_BYTES {
                break;
            }
        }
        Ok(self.position.offset > start)
    }

    fn next_command(&mut self) -> Result<Option<Received>, FollowError> {
        loop {
            if let Some(command) = self.decoder.next(&mut self.input)? {
                return Ok(Some(command));
            }
            self.input = self.stream.spool.take().map_err(FollowError::temporary_file)?.into();
            if self.input.is_empty() {
                return Ok(None);
            }
        }
    }

    /// Queues the calls of the command from the current position to `end`.
    async fn queue(&mut self, command: &Received, end: &Position) -> Result<(), FollowError> {
        let run = self.session.run;
        let selected = self.position.database;
        let now_ms = self.lag.is_recent(Instant::now()).then(unix_ms);
        match plan(command, now_ms) {
            Plan::Nothing => {}
            Plan::Select(database) => self.position.database = database,
            Plan::Begin => self.is_in_transaction = true,
            Plan::Commit => self.is_in_transaction = false,
            Plan::Functions => (run.on_event)(FollowEvent::Functions),
            Plan::Calls(mut calls, elsewhere) => {
                match elsewhere {
                    Some((database, call)) if database == selected => calls.push(call),
                    Some((database, call)) => self.queue_calls(database, vec![call], end).await?,
                    None => {}
                }
                self.queue_calls(selected, calls, end).await?;
            }
            Plan::FlushSelected => self.flush(|database| database == selected, end).await?,
            Plan::FlushAll => self.flush(|_| true, end).await?,
            Plan::Unknown if !run.options.databases.covers(selected) => {}
            Plan::Unknown => match self.ask_for_keys(&command.words).await? {
                keys if keys.is_empty() => return Err(self.give_up_at(command).await),
                keys => self.queue_calls(selected, vec![Call::stale(keys)], end).await?,
            },
            Plan::CopyAgain => return Err(self.give_up_at(command).await),
        }
        Ok(())
    }

    async fn queue_calls(
        &mut self,
        database: u32,
        calls: Vec<Call>,
        end: &Position,
    ) -> Result<(), FollowError> {
        let Session { run, scope, .. } = self.session;
        let is_in_scope = calls.iter().flat_map(Call::changed_keys).any(|key| scope.contains(key));
        if !run.options.databases.covers(database) || !is_in_scope {
            return Ok(());
        }
        // A database without a mirror has been empty up to here.
        let mirror = self.mirrors.open(self.session, database, Some(&self.position)).await?;
        if mirror.has_applied(end) {
            return Ok(());
        }
        let mut step = Vec::new();
        for call in calls {
            for key in call.changed_keys().filter(|key| scope.contains(key)) {
                if let Some(reason) = key_objection(key.len()) {
                    step.push(mirror.skip(run, &key[..key.len().min(MAX_KEY_BYTES)], &reason));
                } else if let Some(rereader) = self.rereaders.get_mut(&database) {
                    rereader.note_change(key);
                }
            }
            let is_copied = |key: &[u8]| scope.contains(key) && key_objection(key.len()).is_none();
            step.extend(call.restricted(is_copied));
        }
        mirror.push(step, Some(end));
        run.commands.set(run.commands.get() + 1);
        Ok(())
    }

    /// Empties some mirrors. Their position stays before the command until that is done.
    async fn flush(
        &mut self,
        is_flushed: impl Fn(u32) -> bool,
        end: &Position,
    ) -> Result<(), FollowError> {
        for mirror in self.mirrors.iter_mut() {
            if is_flushed(mirror.database) && !mirror.has_applied(end) {
                self.rereaders.remove(&mirror.database);
                mirror.clear(self.session.run, &self.session.scope, Some(&self.position)).await?;
                mirror.push(Vec::new(), Some(end));
            }
        }
        Ok(())
    }

    /// Asks the source for the keys of a command that a newer version or a module has added.
    async fn ask_for_keys(&mut self, command: &[Bytes]) -> Result<Vec<Bytes>, FollowError> {
        let mut words: Vec<&[u8]> = vec![b"COMMAND", b"GETKEYS"];
        words.extend(command.iter().map(|word| &word[..]));
        loop {
            let asking = async {
                let source = self.session.connected(&mut self.source, 0).await?;
                source.connection.call(&words, MAX_KEY_LIST_BYTES).await
            };
            let error: RedisError = match asking.await {
                Ok(Reply::Strings(keys)) => return Ok(keys),
                Ok(Reply::Error(error)) if error.starts_with("ERR ") => return Ok(Vec::new()),
                Ok(other) => other.unexpected("COMMAND GETKEYS"),
                Err(error) => error,
            };
            self.source = None;
            self.session.run.pause_after(error.into()).await?;
        }
    }

    async fn give_up_at(&mut self, command: &Received) -> FollowError {
        let name = command.words[0].to_ascii_uppercase();
        let why = format!("the source has run {}, which cannot be followed", name.escape_ascii());
        copy_again(self.session, self.mirrors, why).await
    }
}
