//! Keeps many writes in flight, and tracks the line from which an import can resume.

use std::collections::BTreeMap;

use kvorum_client::{Bytes, Client, Error, Keyspace};
use kvorum_dump::{Entry, Expiry, Reader, Record, Value};

use super::builder::{Builder, Capacity};
use super::repeats::Repeats;
use super::store::unix_ms;
use super::writes::{Done, Effect, Write, Writes};
use super::{ImportError, ImportEvent, ImportOptions, ImportSummary, Ttl, input};
use crate::keyspace::find_keyspace;
use crate::{MAX_SIBLINGS, StopSignal, writable_siblings};

/// Writes the records of a dump to the client's keyspace, whose settings are `keyspace`.
///
/// Records of one key are written in order, so the last one wins, and the summary counts such
/// repeats. In a causal keyspace, only values that are not already present are added. Failed and
/// indeterminate writes are retried within the client's timeout. A collection in
/// [parts](kvorum_dump::Part) is stored whole or not at all.
///
/// # Errors
/// If a record cannot be stored, the input cannot be read, or a stop is requested. Bad lines are
/// events, not errors.
pub async fn import(
    client: &Client,
    keyspace: &Keyspace,
    reader: Reader,
    options: &ImportOptions,
    stop: StopSignal,
    on_event: impl FnMut(ImportEvent<'_>),
) -> Result<ImportSummary, ImportError> {
    let ttl = match options.ttl {
        Ttl::Auto if reader.has_expiries() => Ttl::Never,
        ttl => ttl,
    };
    let mut pipeline = Pipeline {
        stop,
        stop_requests: 0,
        on_event,
        accept_loss: options.accept_loss,
        prefix: options.prefix.clone(),
        summary: ImportSummary::default(),
        writes: Writes::new(client, keyspace, options, ttl),
        lines: BTreeMap::new(),
        repeats: Repeats::default(),
        next_line: reader.start_line(),
        failed: None,
        capacity: None,
        building: None,
    };
    let position = reader.input_position();
    let mut batches = input::read(reader);
    let mut read_error = None;
    while !pipeline.is_finished() {
        let batch = tokio::select! {
            batch = batches.recv() => batch,
            () = pipeline.stop.requested() => { pipeline.stop_requests += 1; None }
        };
        match batch {
            Some(Ok(batch)) => pipeline.take(batch, position.bytes()).await,
            Some(Err(error)) => read_error = Some(error),
            None => break,
        }
    }
    if !pipeline.is_finished() && read_error.is_none() {
        pipeline.abandon_parts();
    }
    // The reading thread ends when it sends its next batch.
    drop(batches);
    while pipeline.settle_one().await {}
    pipeline.finish(read_error)
}

struct Pipeline<F> {
    stop: StopSignal,
    stop_requests: u32,
    on_event: F,
    accept_loss: bool,
    prefix: Bytes,
    summary: ImportSummary,
    /// Labelled with their lines.
    writes: Writes<u64>,
    /// The number of these writes on each line.
    lines: BTreeMap<u64, usize>,
    /// The keys that were stored.
    repeats: Repeats,
    /// All earlier lines have been started or skipped.
    next_line: u64,
    /// The first line that could not be stored, with its key and error.
    failed: Option<(u64, Bytes, Error)>,
    /// Looked up for the first record in a strong keyspace, and elsewhere for the first siblings.
    capacity: Option<Capacity>,
    /// The value whose last part is still to come, with its first line.
    building: Option<(u64, Builder)>,
}

impl<F: FnMut(ImportEvent<'_>)> Pipeline<F> {
    fn is_finished(&self) -> bool {
        self.failed.is_some() || self.stop_requests > 0
    }

    async fn take(&mut self, batch: Vec<Entry>, position: u64) {
        (self.on_event)(ImportEvent::Read(position));
        for Entry { line, next_line, record, note, .. } in batch {
            if let Some(note) = &note {
                (self.on_event)(ImportEvent::Note { line, note });
            }
            match record {
                Ok(record) => self.accept(line, record).await,
                Err(bad) => self.bad_line(line, &bad.to_string()),
            }
            if self.is_finished() {
                return;
            }
            if self.building.is_none() {
                self.next_line = next_line;
            }
        }
    }

    async fn accept(&mut self, line: u64, mut record: Record) {
        if self.building.as_ref().is_some_and(|(_, builder)| !builder.expects(&record)) {
            self.abandon_parts();
        }
        if !record.key.starts_with(&self.prefix) {
            return;
        }
        if let Some(reason) = self.writes.store.objection(&record) {
            return self.bad_line(line, &reason);
        }
        let client = &self.writes.store.client;
        let has_siblings = record.values.len() > 1;
        if self.capacity.is_none() && (self.writes.store.is_strong || has_siblings) {
            match find_keyspace(client).await {
                Ok(found) => self.capacity = found.as_ref().map(Capacity::of),
                Err(error) => return self.fail(line, record.key, error),
            }
        }
        let capacity = self.capacity.unwrap_or_default();
        if has_siblings && !self.fit_siblings(line, &mut record, capacity) {
            return;
        }
        if !capacity.needs_builder(&record) {
            return self.write(line, record.into()).await;
        }
        let keyspace = self.writes.store.client.keyspace_name();
        let new = || (line, Builder::new(record.key.clone(), keyspace, capacity));
        let (first_line, mut builder) = self.building.take().unwrap_or_else(new);
        if !builder.add(&record.values[0]).await {
            self.building = Some((first_line, builder));
            return;
        }
        match builder.finish(&record.values[0]) {
            Ok(write) => self.write(first_line, write).await,
            Err(reason) => self.bad_line(first_line, &reason),
        }
    }

    /// Returns whether the record is to be stored. If the keyspace cannot hold all its siblings, it
    /// is a bad line, or with `accept_loss` keeps only the newest.
    fn fit_siblings(&mut self, line: u64, record: &mut Record, capacity: Capacity) -> bool {
        let now_ms = unix_ms();
        if !record.values.iter().any(|value| is_live(value, now_ms)) {
            // One value is enough for `write` to report the key as expired.
            record.values.truncate(1);
            return true;
        }
        record.values.retain(|value| is_live(value, now_ms));
        let store = &self.writes.store;
        let keyspace = store.client.keyspace_name();
        let count = record.values.len();
        let lengths = record.values.iter().map(|value| value.bytes.len());
        let writable =
            if store.is_causal { writable_siblings(lengths, capacity.pair_bytes) } else { 1 };
        if writable == count {
            return true;
        }
        let limit = if !store.is_causal {
            format!("`{keyspace}` is not a causal keyspace")
        } else if writable == MAX_SIBLINGS {
            format!("only {MAX_SIBLINGS} can be written")
        } else {
            format!("only {writable} fit the --max-pair of `{keyspace}`")
        };
        let problem = format!("`{}` has {count} siblings, but {limit}", record.key.escape_ascii());
        if !self.accept_loss {
            self.bad_line(line, &format!("{problem}; --accept-loss keeps the newest"));
            return false;
        }
        record.values.truncate(writable);
        let note = format!("{problem}; the older ones are left out");
        (self.on_event)(ImportEvent::Note { line, note: &note });
        true
    }

    fn abandon_parts(&mut self) {
        if let Some((line, _)) = self.building.take() {
            self.bad_line(line, "a later part of this value is missing, so none of it is stored");
        }
    }

    /// Starts to write the values of a record that have not expired.
    async fn write(&mut self, line: u64, mut write: Write) {
        let record = &mut write.record;
        let full_size = record.size();
        let now_ms = unix_ms();
        record.values.retain(|value| is_live(value, now_ms));
        if record.values.is_empty() {
            self.summary.expired += 1;
            return (self.on_event)(ImportEvent::Expired { line, key: &record.key });
        }
        let unspecified = record.values.iter().filter(|it| it.expiry == Expiry::Unspecified);
        self.summary.unspecified_expiries += unspecified.count() as u64;
        write.size -= full_size - record.size();
        self.start_write(line, write, now_ms).await;
    }

    fn fail(&mut self, line: u64, key: Bytes, error: Error) {
        if self.failed.as_ref().is_none_or(|&(earlier, ..)| line < earlier) {
            self.failed = Some((line, key, error));
        }
    }

    fn bad_line(&mut self, line: u64, reason: &str) {
        self.summary.bad_lines += 1;
        (self.on_event)(ImportEvent::BadLine { line, reason });
    }

    /// Starts a write as soon as there is capacity and none of the same key is in flight.
    async fn start_write(&mut self, line: u64, write: Write, now_ms: u64) {
        while !self.writes.can_start(&write) {
            self.settle_one().await;
            if self.is_finished() {
                return;
            }
        }
        *self.lines.entry(line).or_default() += 1;
        self.writes.start(line, write, now_ms);
    }

    /// Waits for one write. Returns false if none is in flight, or after a second stop request.
    async fn settle_one(&mut self) -> bool {
        let done = tokio::select! {
            done = self.writes.next() => done,
            () = self.stop.requested() => {
                self.stop_requests += 1;
                return self.stop_requests < 2;
            }
        };
        let Some(Done { label: line, key, size, result }) = done else { return false };
        if let Some(count) = self.lines.get_mut(&line) {
            *count -= 1;
            if *count == 0 {
                self.lines.remove(&line);
            }
        }
        match result {
            Ok(Effect::Kept) => self.summary.existing += 1,
            Ok(Effect::Stored) => {
                if self.repeats.add(&key) {
                    (self.on_event)(ImportEvent::Repeated { line, key: &key });
                }
                self.summary.totals.count(size);
                (self.on_event)(ImportEvent::Stored(self.summary.totals));
            }
            Err(Error::Invalid { message, .. } | Error::Precondition { message, .. }) => {
                self.bad_line(line, &message);
            }
            Err(error) => self.fail(line, key, error),
        }
        true
    }

    fn finish(self, read_error: Option<kvorum_dump::Error>) -> Result<ImportSummary, ImportError> {
        // Writes that were abandoned after a second stop request must be repeated.
        let unfinished = self.lines.keys().next().copied();
        if let Some((line, key, error)) = self.failed {
            let resume_line = unfinished.map_or(line, |unfinished| unfinished.min(line));
            return Err(ImportError::Write { resume_line, key, source: Box::new(error) });
        }
        if self.stop_requests > 0 {
            return Err(ImportError::Stopped { resume_line: unfinished.unwrap_or(self.next_line) });
        }
        match read_error {
            Some(source) => Err(ImportError::Read { resume_line: self.next_line, source }),
            None => Ok(ImportSummary {
                repeated: self.repeats.count(),
                is_repeated_estimate: self.repeats.is_estimate(),
                ..self.summary
            }),
        }
    }
}

fn is_live(value: &Value, now_ms: u64) -> bool {
    !matches!(value.expiry, Expiry::At(at) if at <= now_ms)
}
