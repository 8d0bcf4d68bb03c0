//! Reads earlier commits, from memory or from their entries: to serve watchers, and to find the
//! receipt of a request that is being retried.

use core::time::Duration;

use super::{BatchJob, Journal, Pending, Stage};
use crate::feed::Collected;
use crate::format::Commit;
use crate::log::slice::Bulky;
use crate::log::{Logged, Reader};
use crate::{Attempt, Corrupt, Cursor, Io, Mutant, Reply, Watch};

#[derive(Debug)]
pub(super) struct Watcher<C> {
    pub(super) call: C,
    pub(super) watch: Watch,
    /// When the watcher began to wait for changes; set when it is first served.
    pub(super) since: Option<Duration>,
}

fn receipt_in(commit: &Commit, attempt: Option<Attempt>) -> Option<Reply> {
    let id = attempt?.id;
    let receipt = commit.receipts.iter().find(|receipt| receipt.id() == id)?;
    Some(Reply::Repeated { version: receipt.version, output: receipt.output.clone() })
}

impl<C> Journal<C> {
    pub(super) fn serve_watchers(&mut self) {
        if self.stage == Stage::Open {
            core::mem::take(&mut self.watchers).into_iter().for_each(|watcher| self.serve(watcher));
        }
    }

    fn serve(&mut self, mut watcher: Watcher<C>) {
        if watcher.watch.pages.is_some() {
            self.expect_page_watcher(self.conditions.now);
        }
        if !self.is_covered(&watcher.watch) {
            return self.reply(Some(watcher.call), Reply::CursorExpired);
        }
        let end = self.applied.position + 1;
        let waited =
            self.conditions.now.saturating_sub(*watcher.since.get_or_insert(self.conditions.now));
        if let Some(mut from) = watcher.watch.from.filter(|from| from.position <= end) {
            let trimmed = self.head.trimmed;
            // If the cursor is after the last change of a row in the trimmed entries, the watcher
            // has missed nothing there. Move it past them, instead of letting it expire.
            if watcher.watch.pages.is_none()
                && trimmed.state.quiet_from.is_some_and(|quiet_from| quiet_from <= from)
            {
                from = from.max(Cursor::new(trimmed.position + 1, 0));
                watcher.watch.from = Some(from);
            }
            if from.position <= self.head.trimmed.position
                && self.config.omits(Mutant::FeedSkipsGap)
            {
                from = from.max(Cursor::new(self.tail.after + 1, 0));
            }
            let shows_batch =
                self.config.omits(Mutant::FeedUncommitted) && !self.sent.commit.changes.is_empty();
            let batch = shows_batch.then(|| Logged {
                first: end,
                last: end,
                commit: Bulky::new(self.sent.commit.clone(), 0, &self.config),
                ..Logged::default()
            });
            // Watchers see only committed changes. If commits after the cursor are trimmed and no
            // longer in memory, the cursor expires, so a feed never has a gap.
            let collected = self.tail.since(from.position).map(|commits| {
                Collected::new(commits.chain(&batch), from, &watcher.watch, &self.config)
            });
            let Some(collected) = collected else {
                if from.position <= self.head.trimmed.position {
                    return self.reply(Some(watcher.call), Reply::CursorExpired);
                }
                let reader = self.reader_from(from.position);
                return self.start(self.read_entries(&reader), Pending::Feed(watcher, reader));
            };
            let Some(collected) = collected else {
                return self.reply(Some(watcher.call), Reply::CursorExpired);
            };
            let changes = &collected.changes;
            if !changes.events.is_empty() || changes.next.position < end || changes.is_at_move {
                return self.send_changes(watcher.call, collected);
            }
            watcher.watch.from = Some(changes.next);
            if waited < Duration::from_millis(watcher.watch.wait_ms.into()) {
                return self.watchers.push(watcher);
            }
        }
        // No changes were found, but this leader may be deposed, and its successor may have some.
        // Reply through a batch, which has a quorum confirm the term.
        self.queue.push_back(BatchJob {
            watch: Some(Box::new(watcher.watch)),
            ..BatchJob::new(Some(watcher.call))
        });
    }

    pub(super) fn on_feed(&mut self, watcher: Watcher<C>, mut reader: Reader) {
        match reader.take_commits().zip(watcher.watch.from) {
            None => self.reply(Some(watcher.call), Reply::CursorExpired),
            Some((commits, _)) if commits.is_empty() => {
                self.start(self.read_entries(&reader), Pending::Feed(watcher, reader));
            }
            Some((commits, from)) => {
                match Collected::new(commits.iter(), from, &watcher.watch, &self.config) {
                    Some(collected) => self.send_changes(watcher.call, collected),
                    None => self.reply(Some(watcher.call), Reply::CursorExpired),
                }
            }
        }
    }

    /// A reader for commits that are no longer in memory. From a flushed position, it stops at the
    /// last flushed entry, and otherwise where the commits in memory begin.
    fn reader_from(&self, position: u64) -> Reader {
        let flushed = self.head.flushed.position;
        Reader::new(position, if position <= flushed { flushed } else { self.tail.after })
    }

    pub(super) fn read_entries(&self, reader: &Reader) -> Io {
        // Only a flush waits for the leader's own replica. At an unflushed position, that replica
        // may still lack the committed entry, or have an earlier leader's entry. `ScanEntries`
        // waits until all completed writes are visible.
        if reader.last > self.head.flushed.position && !self.config.omits(Mutant::ReadEntriesEarly)
        {
            Io::ScanEntries(reader.range(&self.config))
        } else {
            reader.scan(&self.config)
        }
    }

    /// Fails with `corrupt`, and queues `NotRun` for the request, which `close` then returns.
    pub(super) fn fail(&mut self, call: Option<C>, corrupt: Corrupt) -> Result<(), Corrupt> {
        self.reply(call, Reply::NotRun);
        Err(corrupt)
    }

    /// Returns the job if it may run, because no other attempt with its id can have run. Otherwise
    /// answers it, with the earlier result if that is known, or starts a search for its receipt.
    pub(super) fn admit(&mut self, mut job: BatchJob<C>) -> Option<BatchJob<C>> {
        let Some(Attempt { id, anchor, is_retry }) = job.attempt else { return Some(job) };
        if let Some(position) = self.receipts.position(id) {
            let uncommitted = receipt_in(&self.batch.commit, job.attempt)
                .or_else(|| receipt_in(&self.sent.commit, job.attempt));
            match uncommitted {
                Some(reply) => return self.answer(job, reply),
                None => {
                    self.end_run(&mut job);
                    self.search(job, position, false);
                }
            }
            return None;
        }
        // A miss in the receipt index proves that the request has not run only if the index has all
        // receipts above the anchor. If it has forgotten some, a retry searches the entries, and a
        // first attempt that has an anchor is sent back for a newer one.
        let is_indexed = anchor >= Some(self.receipts.forgotten_version)
            || job.searched >= Some(self.receipts.forgotten_position);
        // Receipts stay behind when a range moves. If an attempt has run at the key's previous
        // owner, its version is above the anchor and below the move's. So with an anchor below the
        // move's version, this journal cannot tell whether the request has run.
        let arrival = self.arrival_of(&job);
        let may_have_run_elsewhere = anchor.is_some_and(|anchor| anchor < arrival)
            && !self.config.omits(Mutant::AnchorSurvivesMove);
        if is_indexed && !may_have_run_elsewhere
            || anchor.is_none() && !is_retry
            || self.config.omits(Mutant::IgnoreAnchor)
        {
            return Some(job);
        }
        self.end_run(&mut job);
        if !is_retry {
            self.reply(job.call, Reply::StaleAnchor(self.state.version.max(arrival)));
            return None;
        }
        if is_indexed {
            self.reply(job.call, Reply::Unknown);
            return None;
        }
        let head = &self.head;
        let marks = head.marks.iter().chain([&head.trimmed, &head.replayed, &head.flushed]);
        let before = marks
            .filter(|mark| Some(mark.state.version) <= anchor)
            .map(|mark| mark.position)
            .max()
            .max(job.searched);
        self.search(job, before.unwrap_or(head.trimmed.position) + 1, before.is_some());
        None
    }

    /// Looks for a job's receipt in the commits from `position` on. If there is none, the job runs
    /// if `may_run`, and otherwise gets `Unknown`. Other jobs run while entries are being read.
    fn search(&mut self, job: BatchJob<C>, position: u64, may_run: bool) {
        let found = self
            .tail
            .since(position)
            .map(|mut commits| commits.find_map(|logged| receipt_in(&logged.commit, job.attempt)));
        match found {
            Some(Some(reply)) => self.reply(job.call, reply),
            Some(None) if may_run => {
                self.queue.push_front(BatchJob { searched: Some(self.applied.position), ..job });
            }
            None if position > self.head.trimmed.position => {
                let reader = self.reader_from(position);
                self.start(self.read_entries(&reader), Pending::Search(job, reader, may_run));
            }
            _ => self.reply(job.call, Reply::Unknown),
        }
    }

    pub(super) fn on_search(&mut self, job: BatchJob<C>, mut reader: Reader, may_run: bool) {
        let Some(commits) = reader.take_commits() else {
            return self.reply(job.call, Reply::Unknown);
        };
        match (
            commits.iter().find_map(|logged| receipt_in(&logged.commit, job.attempt)),
            commits.last(),
        ) {
            (Some(reply), _) => self.reply(job.call, reply),
            (None, Some(logged)) => self.search(job, logged.last + 1, may_run),
            (None, None) => {
                self.start(self.read_entries(&reader), Pending::Search(job, reader, may_run));
            }
        }
    }
}
