//! Recovery: a new leader reads the head, and replays the entries up to the first absent one.
//!
//! One entry is in flight at a time, so only the last one that is found can be uncommitted. As in
//! Paxos, the leader proposes that entry again, and may then write the next position.

use std::collections::VecDeque;

use super::apply::Applying;
use super::{Journal, Pending, Stage};
use crate::format::{Head, Kind, Mark, decode, due_item, encode};
use crate::log::slice::Slice;
use crate::log::{Logged, Reader, Tail};
use crate::receipts::Receipts;
use crate::{Corrupt, Found, Io, Mutant};

/// The commits of one scan, while they are applied.
#[derive(Debug)]
pub(super) struct Replaying {
    reader: Reader,
    /// The commit that the last slice has left unfinished.
    applying: Option<Applying>,
    /// The commits after that.
    commits: VecDeque<Logged>,
}

impl<C> Journal<C> {
    pub(super) fn on_head(&mut self, mut found: Found) -> Result<(), Corrupt> {
        self.head = decode(found.records.pop().unwrap_or_default().1)?;
        self.flush.deleted = self.head.deleted;
        self.progress = self.head.flushed.progress();
        self.replay_from(self.head.replayed);
        Ok(())
    }

    fn replay_from(&mut self, mark: Mark) {
        self.applied = mark;
        self.census.committed_key = self.head.census_key.clone();
        self.tail = Tail::default();
        self.tail.after = mark.position;
        self.tail.forgotten_version = mark.state.last_delete();
        self.tail.set_flushed(self.head.flushed);
        self.receipts = Receipts::default();
        self.receipts.forgotten_position = mark.position;
        self.receipts.forgotten_version = mark.state.version;
        let reader = Reader::new(mark.position + 1, u64::MAX);
        self.start(reader.scan(&self.config), Pending::Replay(reader));
    }

    pub(super) fn on_replay(&mut self, mut reader: Reader) -> Result<(), Corrupt> {
        let Some(commits) = reader.take_commits() else {
            if self.applied.position < self.head.flushed.position {
                // An entry before the flushed position is missing, perhaps because a later leader
                // has trimmed it. Those entries were read only for their receipts, so skip the
                // rest.
                self.replay_from(self.head.flushed);
            } else if self.config.adds_link {
                self.start(Io::Link { start: reader.next - 1 }, Pending::Link(reader));
            } else {
                self.recover_records(reader);
            }
            return Ok(());
        };
        self.continue_replay(Box::new(Replaying {
            reader,
            commits: commits.into(),
            applying: None,
        }))
    }

    pub(super) fn continue_replay(&mut self, mut replaying: Box<Replaying>) -> Result<(), Corrupt> {
        let mut slice = Slice::new(&self.config);
        while let Some(applying) = self.next_to_replay(&mut replaying) {
            replaying.applying = self.apply_slice(applying, &mut slice)?;
            if replaying.applying.is_some() {
                self.start(Io::Yield, Pending::Replaying(replaying));
                return Ok(());
            }
            if self.config.omits(Mutant::FlushDuringReplay) {
                let rows = self
                    .dirty
                    .rows()
                    .iter()
                    .map(|(key, row)| (key.clone(), row.as_deref().map(encode)));
                self.write_blindly(rows.collect());
            }
        }
        let reader = replaying.reader;
        self.start(reader.scan(&self.config), Pending::Replay(reader));
        Ok(())
    }

    fn next_to_replay(&mut self, replaying: &mut Replaying) -> Option<Applying> {
        if replaying.applying.is_some() {
            return replaying.applying.take();
        }
        let logged = replaying.commits.pop_front()?;
        if !self.config.omits(Mutant::ForgetReceipts) {
            for receipt in &logged.commit.receipts {
                self.receipts.insert(receipt, logged.first);
            }
        }
        Some(self.begin_apply(logged))
    }

    pub(super) fn end_replay(&mut self, reader: Reader) {
        assert!(self.stage == Stage::Recovering, "a journal is replayed once, before it serves");
        self.position = reader.next - 1;
        self.state = self.applied.state;
        self.state.deleted_version = Some(self.state.last_delete());
        if !self.config.omits(Mutant::ForgetCensusKey) {
            self.census.next_key = self.census.committed_key.clone();
        }
        self.sweep.start = due_item(self.state.swept_ms, &[]);
        self.recovered_version = self.state.version;
        let mut records = Vec::new();
        if self.head != Head::default() {
            // Commit the head again, since it may be on a minority. This leader reuses the slots
            // that the head records as deleted. A successor that found an older head would repeat
            // those deletes, and destroy the new entries.
            records.push((Kind::Head.key(&[]), Some(encode(&self.head))));
        }
        // Commit the last entry again in this term, since it may be on a minority. Otherwise this
        // leader could show its writes to a client, and a successor could then miss the entry.
        if self.position > self.head.flushed.position
            && !self.config.omits(Mutant::ReplayUncommitted)
        {
            records.extend(reader.previous.map(|(key, value)| (key, Some(value))));
            self.position -= u64::from(self.config.omits(Mutant::OverwriteEntry));
        }
        if records.is_empty() {
            self.on_recovered();
        } else {
            self.write(records, Pending::Recommit);
        }
    }

    pub(super) fn on_recovered(&mut self) {
        self.stage = Stage::Recovered;
        // Report the recovered position to the replicas' stamps with the next write. After a
        // rollback, only a minority may have some of the earlier entries. A successor whose replay
        // stops at that gap must notice that it is too short, or it would overwrite the entries of
        // this leader.
        if !self.config.omits(Mutant::StartNotReported) {
            self.progress = self.applied.progress();
            self.progress.position = self.position;
        }
    }
}
