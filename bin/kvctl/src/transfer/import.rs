//! `kvctl import`: a file of pairs, many writes in flight. How a file is read is in
//! `import/input.rs` and `format.rs`, how one pair is written in `import/store.rs`.
//!
//! Pairs are stored in any order, but those of one key one after the other, so that the last wins.

mod input;
mod report;
mod store;
mod window;

use std::collections::{BTreeMap, HashSet};
use std::io;
use std::sync::Arc;

use kvorum_cli::{Exit, Failure};
use kvorum_client::{Bytes, Error};
use tokio::task::JoinSet;

use crate::args::ImportArgs;
use crate::format::{BadLine, Entry, Expiry, Pair};
use crate::output::{quoted, unix_ms};
use crate::target::Target;
use crate::transfer::interrupt::Interrupts;
use input::{Input, is_damaged, unreadable};
use report::Report;
use store::{Lifetime, Store};
use window::Window;

/// Pairs in flight, and the bytes of their keys and values.
const MAX_IN_FLIGHT: usize = 256;
const MAX_BYTES_IN_FLIGHT: usize = 8 * 1024 * 1024;

/// What became of one pair.
struct Done {
    line: u64,
    key: Bytes,
    size: usize,
    result: Result<(), Error>,
}

struct Import<'a> {
    target: &'a Target,
    store: Store,
    interrupts: Interrupts,
    interrupted: u32,
    report: Report,
    writes: JoinSet<Done>,
    /// The keys of these writes, their bytes, and how many there are of each line.
    keys: HashSet<Bytes>,
    bytes: usize,
    lines: BTreeMap<u64, usize>,
    /// All lines before it were taken.
    next_line: u64,
    /// The first line that could not be stored, its key, and why.
    stopped: Option<(u64, Bytes, Error)>,
}

pub(crate) async fn run(target: &Target, args: ImportArgs) -> Result<(), Failure> {
    let mut interrupts = Interrupts::new();
    let opening = async {
        let input = Input::open(&args).await?;
        let keyspace = target.keyspace(&format!("import {}", input.name)).await?;
        Ok::<_, Failure>((input, keyspace))
    };
    let (input, keyspace) = tokio::select! {
        opened = opening => opened?,
        () = interrupts.next() => {
            let line = args.from_line;
            let message = format!("stopped before the first pair: go on with --from-line {line}");
            return Err(Failure::new(Exit::Other, message));
        }
    };
    let lifetime = Lifetime::of(args.ttl, args.no_ttl, input.names_expiry, &keyspace);
    let store = Store {
        client: target.client.clone(),
        level: args.write,
        timeout: target.timeout,
        is_causal: keyspace.mode == "causal",
        lifetime,
        window: Arc::new(Window::new(MAX_IN_FLIGHT)),
    };
    let report = Report::new(&input, keyspace, lifetime, args.ttl.is_some() || args.no_ttl);
    if let Some(found) = input.looks_like {
        report.looks_like(found);
    }
    let mut import = Import {
        target,
        store,
        interrupts,
        interrupted: 0,
        report,
        writes: JoinSet::new(),
        keys: HashSet::new(),
        bytes: 0,
        lines: BTreeMap::new(),
        next_line: args.from_line,
        stopped: None,
    };
    let mut entries = input::read(input.reader, args.from_line);
    let mut unread = None;
    while !import.is_over() {
        let group = tokio::select! {
            group = entries.recv() => group,
            () = import.interrupts.next() => { import.interrupted += 1; None }
        };
        match group {
            Some(Ok(group)) => import.take(group, input.position.bytes()).await,
            Some(Err(error)) => unread = Some(error),
            None => break,
        }
    }
    // The reading thread ends with the next group it has.
    drop(entries);
    while import.settle_one().await {}
    import.finish(unread, args.from_line)
}

impl Import<'_> {
    fn is_over(&self) -> bool {
        self.stopped.is_some() || self.interrupted > 0
    }

    async fn take(&mut self, group: Vec<Entry>, position: u64) {
        self.report.progress.read(position);
        for Entry { line, next, pair, note } in group {
            if let Some(note) = note {
                self.report.note(line, &note);
            }
            match pair.and_then(|pair| self.accept(line, pair)) {
                Ok(Some((pair, now_ms))) => self.begin(line, pair, now_ms).await,
                Ok(None) => {}
                Err(BadLine(reason)) => self.report.bad_line(line, &reason),
            }
            if self.is_over() {
                return;
            }
            self.next_line = next;
        }
    }

    /// The pair without values that have expired, and the time; nothing if none is left.
    fn accept(&mut self, line: u64, mut pair: Pair) -> Result<Option<(Pair, u64)>, BadLine> {
        let now_ms = unix_ms();
        if !self.store.is_causal && pair.values.len() > 1 {
            let (count, keyspace) = (pair.values.len(), &self.target.keyspace);
            let told = format!(
                "it has {count} concurrent values, which only a causal keyspace keeps, and \
                 `{keyspace}` is none"
            );
            return Err(BadLine(told));
        }
        pair.values
            .retain(|value| !matches!(value.expiry, Expiry::At(unix_ms) if unix_ms <= now_ms));
        if pair.values.is_empty() {
            self.report.expired(line, &pair.key);
            return Ok(None);
        }
        let unsaid = pair.values.iter().filter(|value| value.expiry == Expiry::Unsaid).count();
        self.report.unsaid += unsaid as u64;
        Ok(Some((pair, now_ms)))
    }

    /// Begins to write a pair, as soon as there is room and no earlier one of the key is in flight.
    async fn begin(&mut self, line: u64, pair: Pair, now_ms: u64) {
        let size = pair.size();
        while self.writes.len() >= MAX_IN_FLIGHT
            || (self.bytes + size > MAX_BYTES_IN_FLIGHT && !self.writes.is_empty())
            || self.keys.contains(&pair.key)
        {
            self.settle_one().await;
            if self.is_over() {
                return;
            }
        }
        self.bytes += size;
        self.keys.insert(pair.key.clone());
        *self.lines.entry(line).or_default() += 1;
        let store = self.store.clone();
        self.writes.spawn(async move {
            let result = store.store(&pair, now_ms).await;
            Done { line, key: pair.key, size, result }
        });
    }

    /// Waits for one write. False when none is in flight, or nobody wants to wait any more: who
    /// presses Ctrl-C twice.
    async fn settle_one(&mut self) -> bool {
        let done = tokio::select! {
            done = self.writes.join_next() => done,
            () = self.interrupts.next() => {
                self.interrupted += 1;
                return self.interrupted < 2;
            }
        };
        let Done { line, key, size, result } = match done {
            Some(Ok(done)) => done,
            Some(Err(error)) => std::panic::resume_unwind(error.into_panic()),
            None => return false,
        };
        self.bytes -= size;
        self.keys.remove(&key);
        if let Some(count) = self.lines.get_mut(&line) {
            *count -= 1;
            if *count == 0 {
                self.lines.remove(&line);
            }
        }
        match result {
            Ok(()) => self.report.progress.arrived(size as u64),
            Err(Error::Invalid { message, .. } | Error::Precondition { message, .. }) => {
                self.report.bad_line(line, &message);
            }
            Err(error) => {
                if self.stopped.as_ref().is_none_or(|&(earlier, ..)| line < earlier) {
                    self.stopped = Some((line, key, error));
                }
            }
        }
        true
    }

    fn finish(self, unread: Option<io::Error>, from_line: u64) -> Result<(), Failure> {
        self.report.progress.clear();
        let name = &self.report.name;
        // What is still in flight when nobody waits any more is not done either.
        let unfinished = self.lines.keys().next().copied();
        if let Some((line, key, error)) = &self.stopped {
            let line = unfinished.map_or(*line, |unfinished| unfinished.min(*line));
            let what = format!("import line {line} of {name} ({})", quoted(key));
            return Err(going_on(Failure::of(&what, error).offering("-w"), line));
        }
        if self.interrupted > 0 {
            let line = unfinished.unwrap_or(self.next_line);
            let message = format!(
                "stopped in {name}: lines before {line} are done, go on with --from-line {line}"
            );
            return Err(Failure::new(Exit::Other, message));
        }
        match unread {
            // What came before may be damaged, too.
            Some(error) if is_damaged(&error) => {
                let (line, advice) = (self.next_line, "Import the whole again from a sound copy");
                let why = format!("cannot read {name}: {error}. It is damaged, and what came");
                let message = format!("{why} before line {line} is stored. {advice}");
                Err(Failure::new(Exit::Refused, message))
            }
            Some(error) => Err(going_on(unreadable(name, &error), self.next_line)),
            None => self.report.finish(self.target.wants_json(), from_line),
        }
    }
}

/// The failure, and with which line to go on.
fn going_on(failure: Failure, line: u64) -> Failure {
    match failure {
        Failure::Said(exit, message) => {
            let stop = if message.ends_with('?') { "" } else { "." };
            let advice = format!("The lines before it are done: go on with --from-line {line}");
            Failure::Said(exit, format!("{message}{stop} {advice}"))
        }
        other => other,
    }
}
