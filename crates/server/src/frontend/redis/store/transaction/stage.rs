//! Groups consecutive commands of a transaction by key, orders the groups, and puts their replies
//! back in the order of the commands. It runs nothing.

use std::collections::BTreeMap;

use bytes::Bytes;
use kvorum_redis::{Error, Program, Reply, Split, Step};

use crate::api::database::Database;

#[derive(Default)]
pub(super) struct Stage {
    batches: Vec<Batch>,
    by_key: BTreeMap<(Database, Bytes), usize>,
    /// One for each command.
    sources: Vec<Source>,
}

/// All steps on one key.
pub(super) struct Batch {
    pub(super) database: Database,
    pub(super) key: Bytes,
    pub(super) program: Program,
    /// The position of its last command that may delete, else of its first write, else of its last
    /// read. So a lock is not released before a write that precedes the release.
    place: usize,
    has_write: bool,
    is_barrier: bool,
}

/// Where a command's reply comes from. The numbers are those of batches.
enum Source {
    Known(Reply),
    Batch(usize),
    Split(Split, Vec<usize>),
}

impl Stage {
    pub(super) fn batches(&self) -> &[Batch] {
        &self.batches
    }

    pub(super) fn push_reply(&mut self, reply: Reply) {
        self.sources.push(Source::Known(reply));
    }

    pub(super) fn push(&mut self, database: Database, key: Bytes, step: Step, is_barrier: bool) {
        let batch = self.add_step(database, key, step, is_barrier);
        self.sources.push(Source::Batch(batch));
    }

    pub(super) fn push_split(&mut self, database: Database, split: Split) {
        let add =
            |(key, step): &(Bytes, Step)| self.add_step(database, key.clone(), step.clone(), true);
        let batches = split.parts().iter().map(add).collect();
        self.sources.push(Source::Split(split, batches));
    }

    /// Makes the steps on a key, which may be none, conditional on its version.
    pub(super) fn require(&mut self, database: Database, key: Bytes, version: u64) {
        let batch = self.batch_of(database, key);
        self.batches[batch].program.version = Some(version);
    }

    /// The batches that run concurrently, in order. The rule is that of pipelines: a barrier waits
    /// for earlier commands, and later ones for it.
    pub(super) fn waves(&self) -> Vec<Vec<usize>> {
        let mut order: Vec<usize> = (0..self.batches.len()).collect();
        order.sort_by_key(|index| self.batches[*index].place);
        let is_together = |left: &usize, right: &usize| {
            let (left, right) = (&self.batches[*left], &self.batches[*right]);
            left.place == right.place || !(left.is_barrier || right.is_barrier)
        };
        order.chunk_by(is_together).map(<[usize]>::to_vec).collect()
    }

    /// One reply for each command, from the result of each batch.
    pub(super) fn into_replies(self, results: Vec<Result<Vec<Reply>, Error>>) -> Vec<Reply> {
        let mut results: Vec<_> = results.into_iter().map(|it| it.map(Vec::into_iter)).collect();
        let mut next = |batch: usize| match &mut results[batch] {
            Ok(replies) => replies.next().unwrap_or(Reply::Null),
            Err(error) => error.clone().into(),
        };
        let reply = |source| match source {
            Source::Known(reply) => reply,
            Source::Batch(batch) => next(batch),
            Source::Split(split, batches) => {
                split.combine(batches.into_iter().map(&mut next).collect())
            }
        };
        self.sources.into_iter().map(reply).collect()
    }

    fn add_step(&mut self, database: Database, key: Bytes, step: Step, is_barrier: bool) -> usize {
        let index = self.batch_of(database, key);
        let batch = &mut self.batches[index];
        let may_delete = match &step {
            Step::Command(command, _) => matches!(command.name(), "del" | "unlink" | "getdel"),
            _ => true,
        };
        if may_delete || !batch.has_write {
            batch.place = self.sources.len();
        }
        batch.has_write |= !step.is_read_only();
        batch.program.steps.push(step);
        batch.is_barrier |= is_barrier;
        index
    }

    fn batch_of(&mut self, database: Database, key: Bytes) -> usize {
        *self.by_key.entry((database, key.clone())).or_insert_with(|| {
            let program = Program::default();
            self.batches.push(Batch {
                database,
                key,
                program,
                place: 0,
                has_write: false,
                is_barrier: false,
            });
            self.batches.len() - 1
        })
    }
}

#[cfg(test)]
mod tests {
    use kvorum_redis::{Command, Route};

    use super::*;

    /// The keys of each wave.
    fn waves(commands: &[&'static str]) -> Vec<String> {
        let (mut stage, database) = (Stage::default(), Database::new(0));
        for line in commands {
            let args: Vec<Bytes> = line.split(' ').map(Bytes::from).collect();
            let command = Command::resolve(&args).unwrap();
            let is_barrier = command.is_barrier(&args);
            match command.route(&args) {
                Route::Key(key) => {
                    stage.push(database, key, Step::Command(command, args), is_barrier);
                }
                Route::Split(split) => stage.push_split(database, split),
                _ => panic!("{line}"),
            }
        }
        let key = |index: usize| char::from(stage.batches[index].key[0]);
        stage.waves().into_iter().map(|wave| wave.into_iter().map(key).collect()).collect()
    }

    #[test]
    fn a_lock_is_released_after_the_writes_before_it() {
        assert_eq!(waves(&["GET l", "SET a 1", "SET b 1", "DEL l", "SET c 1"]), ["ab", "l", "c"]);
        for later in ["GET a", "EXPIRE a 9"] {
            assert_eq!(waves(&["SET l 1 NX", "SET a 1", "DEL l", later]), ["a", "l"]);
        }
    }

    #[test]
    fn the_keys_of_one_command_run_together() {
        assert_eq!(waves(&["SET a 1", "DEL b c", "MSET d 1 e 1"]), ["a", "bc", "de"]);
    }
}
