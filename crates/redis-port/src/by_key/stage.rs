//! Groups consecutive commands of a transaction by key, orders the groups, and puts their replies
//! back in the order of the commands. It runs nothing.

use std::collections::BTreeMap;

use bytes::Bytes;
use kvorum_redis::pipeline::{Access, Pipeline};
use kvorum_redis::{Attribute, Error, Program, Reply, Split, Step};
use kvorum_redis_leader::Database;

use crate::task::Task;

#[derive(Default)]
pub(crate) struct Stage {
    batches: Vec<Batch>,
    by_key: BTreeMap<(Database, Bytes), usize>,
    /// One for each command.
    sources: Vec<Source>,
}

/// All steps on one key.
pub(crate) struct Batch {
    pub(crate) database: Database,
    pub(crate) key: Bytes,
    pub(crate) program: Program,
    /// The position of its last command that may delete, else of its first write, else of its last
    /// read. So a lock is not released before a write that precedes the release.
    place: usize,
    has_write: bool,
}

impl Batch {
    /// The kinds of its steps, with `name` in place of its key.
    fn accesses(&self, name: &Bytes) -> impl Iterator<Item = Access> {
        self.program.steps.iter().map(|step| match step {
            Step::Command(command, args) => Access::of(command, args, (0, name.clone())),
            _ => Access::Barrier((0, name.clone())),
        })
    }

    fn effect(&self) -> Effect {
        let name = Bytes::new();
        let steps = self.program.steps.iter().zip(self.accesses(&name));
        steps.fold(Effect::Other, |effect, (step, access)| match access {
            Access::Concurrent(_) | Access::Conditional(_) if step.needs_space() => Effect::Stores,
            Access::Removal(_) | Access::Deletion(_) if effect == Effect::Other => Effect::Removes,
            Access::Removal(_) | Access::Deletion(_) => effect.max(Effect::StoresThenRemoves),
            _ => effect,
        })
    }
}

/// What the commands of a batch do to data, in the order in which that is safe.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Effect {
    Other,
    Stores,
    StoresThenRemoves,
    Removes,
}

/// Where a command's reply comes from. The numbers are those of batches.
enum Source {
    Known(Reply),
    Batch(usize),
    Split(Split, Vec<usize>),
}

impl Stage {
    pub(crate) fn batches(&self) -> &[Batch] {
        &self.batches
    }

    /// Adds a task that is [per key](Task::is_per_key).
    pub(crate) fn push(&mut self, task: Task) {
        let source = match task {
            Task::Done(reply) => Source::Known(reply),
            Task::OnKey((database, key), step) => Source::Batch(self.add_step(database, key, step)),
            Task::Split(database, split) => {
                let add = |(key, step): &(Bytes, Step)| {
                    self.add_step(database, key.clone(), step.clone())
                };
                let batches = split.parts().iter().map(add).collect();
                Source::Split(split, batches)
            }
            _ => unreachable!("other tasks divide stages"),
        };
        self.sources.push(source);
    }

    /// Makes the steps on a key, which may be none, conditional on its version.
    pub(crate) fn require(&mut self, database: Database, key: Bytes, version: u64) {
        let batch = self.batch_of(database, key);
        self.batches[batch].program.version = Some(version);
    }

    /// The batches that run concurrently, in order, by the rules of a pipeline.
    pub(crate) fn waves(&self, is_ordered: bool) -> Vec<Vec<usize>> {
        let mut order: Vec<usize> = (0..self.batches.len()).collect();
        order.sort_by_key(|index| self.batches[*index].place);
        if is_ordered || order.len() == 1 {
            return order.into_iter().map(|index| vec![index]).collect();
        }
        self.postpone_removals(&mut order, Effect::Stores);
        self.postpone_removals(&mut order, Effect::StoresThenRemoves);
        let mut pipeline = Pipeline::default();
        for index in order {
            let mut accesses = Vec::new();
            for access in self.batches[index].accesses(&index.to_be_bytes().to_vec().into()) {
                if !accesses.contains(&access) {
                    accesses.push(access.clone());
                    pipeline.push(access, index, 0);
                }
            }
        }
        let next_wave = || {
            let started: Vec<_> = std::iter::from_fn(|| pipeline.start()).collect();
            for batch in &started {
                pipeline.finish(batch.id, vec![Reply::Null; batch.commands.len()]);
            }
            if started.is_empty() {
                return None;
            }
            Some(started.iter().map(|batch| batch.commands[0]).collect())
        };
        std::iter::from_fn(next_wave).collect()
    }

    /// Moves the batches that remove more than `first` behind the last with that effect. A script
    /// behind one of them may release a lock, so it moves too.
    fn postpone_removals(&self, order: &mut Vec<usize>, first: Effect) {
        let last = order.iter().rposition(|index| self.batches[*index].effect() == first);
        let end = last.map_or(0, |last| last + 1);
        let mut has_removed = false;
        let is_postponed = |index: &mut usize| {
            let batch = &self.batches[*index];
            has_removed |= batch.effect() > first;
            batch.effect() > first || has_removed && batch.program.has_script()
        };
        let postponed: Vec<usize> = order.extract_if(..end, is_postponed).collect();
        let end = end - postponed.len();
        order.splice(end..end, postponed);
    }

    /// One reply for each command, from the result of each batch.
    pub(crate) fn into_replies(self, results: Vec<Result<Vec<Reply>, Error>>) -> Vec<Reply> {
        let mut results: Vec<_> =
            results.into_iter().map(|result| result.map(Vec::into_iter)).collect();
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

    fn add_step(&mut self, database: Database, key: Bytes, step: Step) -> usize {
        let index = self.batch_of(database, key);
        let batch = &mut self.batches[index];
        let may_delete = match &step {
            Step::Command(command, _) => command.has(Attribute::Deletes),
            _ => true,
        };
        if may_delete || !batch.has_write {
            batch.place = self.sources.len();
        }
        batch.has_write |= !step.is_read_only();
        batch.program.steps.push(step);
        index
    }

    fn batch_of(&mut self, database: Database, key: Bytes) -> usize {
        *self.by_key.entry((database, key.clone())).or_insert_with(|| {
            let program = Program::default();
            self.batches.push(Batch { database, key, program, place: 0, has_write: false });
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
        let mut stage = Stage::default();
        let database = Database::new(0);
        for line in commands {
            let args: Vec<Bytes> = line.split(' ').map(Bytes::from).collect();
            let command = Command::resolve(&args).unwrap();
            stage.push(match command.route(&args) {
                Route::Key(key) => Task::OnKey((database, key), Step::Command(command, args)),
                Route::Split(split) => Task::Split(database, split),
                _ => panic!("{line}"),
            });
        }
        let key = |index: usize| char::from(stage.batches[index].key[0]);
        stage.waves(false).into_iter().map(|wave| wave.into_iter().map(key).collect()).collect()
    }

    #[test]
    fn a_lock_is_released_after_the_writes_before_it() {
        assert_eq!(waves(&["GET l", "SET a 1", "SET b 1", "DEL l", "GET c"]), ["ab", "l", "c"]);
        for later in ["GET a", "EXPIRE a 9"] {
            assert_eq!(waves(&["SET l 1 NX", "SET a 1", "DEL l", later]), ["a", "l"]);
        }
    }

    #[test]
    fn data_is_removed_only_after_all_has_been_stored() {
        assert_eq!(waves(&["SET a 1", "DEL b c l", "MSET d 1 e 1"]), ["ade", "bc", "l"]);
        assert_eq!(waves(&["HINCRBY a n -1", "HSET b f v", "HDEL a f"]), ["b", "a"]);
        assert_eq!(waves(&["LREM a 1 x", "LPUSH b x", "LTRIM b 0 9"]), ["b", "a"]);
    }
}
