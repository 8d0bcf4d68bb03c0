//! Runs calls on a journal's leader.

mod evaluate;
mod flush;
mod item;

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_cluster::CacheSettings;
use kvorum_frontend::ShardAccess;
use kvorum_journal::{Miss, Row, Transaction};
use kvorum_node::strong::{Interpreter, Procedure, ProcedureInput};
use kvorum_record::{Record, StoredKey};
use prost::Message;

use crate::command::{Answers, Call, Output, Pipeline};
use crate::flush::Step;
use evaluate::{Evaluator, Stop};
use flush::FlushProcedure;
use item::Items;

/// What one call may load, and what it may write.
const LIMIT_BYTES: usize = 8 << 20;

/// Items are Redis strings, so that interpreter answers for their pages and their expiry.
pub(crate) struct MemcachedInterpreter {
    pub(crate) shard: AssertUnwindSafe<Arc<dyn ShardAccess>>,
    pub(crate) work: Work,
}

/// What an interpreter runs. Each kind is registered under an id of its own.
#[derive(Clone, Copy)]
pub(crate) enum Work {
    Commands,
    WholeReads,
    /// With the id of this process.
    Flushes(u64),
}

impl Interpreter for MemcachedInterpreter {
    fn start(&self, input: &Bytes) -> Option<(Box<dyn Procedure>, Vec<Bytes>)> {
        let procedure: Box<dyn Procedure> = match self.work {
            Work::Commands | Work::WholeReads => Box::new(Call::decode(input.clone()).ok()?),
            Work::Flushes(process) => {
                let step = Step::decode(input.clone()).ok()?;
                Box::new(FlushProcedure { step, process, listing: None })
            }
        };
        Some((procedure, Vec::new()))
    }

    fn limit_bytes(&self) -> usize {
        match self.work {
            Work::Commands | Work::Flushes(_) => LIMIT_BYTES,
            Work::WholeReads => LIMIT_BYTES + CacheSettings::MAX_VALUE_BYTES as usize,
        }
    }

    fn expired(&self, _: &str, _: u32, _: &[u8]) -> Vec<Bytes> {
        Vec::new()
    }

    fn flatten(&self, _: &Row, _: &mut Transaction<'_>, _: usize) -> Result<Option<Bytes>, Miss> {
        Ok(None)
    }

    fn needs_journal(&self, _: &Row) -> bool {
        false
    }

    fn try_load(&self, key: &StoredKey) -> Option<Option<Record>> {
        self.shard.try_load(key)
    }

    fn try_load_summary(&self, key: &StoredKey) -> Option<Option<Record>> {
        self.shard.try_load_summary(key)
    }
}

impl std::fmt::Debug for MemcachedInterpreter {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("MemcachedInterpreter")
    }
}

impl Procedure for Call {
    fn run(&mut self, rows: &mut Transaction<'_>, input: ProcedureInput) -> Result<Bytes, Miss> {
        // The keyspace may have been converted since the sender has grouped the keys. A key of
        // another group may belong to another journal, where its readers look for it.
        let mut slots = self.commands().map(|command| input.placement.token_of(&command.key));
        if slots.next().is_some_and(|first| slots.any(|slot| slot != first)) {
            let pipelines = vec![Answers::default(); self.pipelines.len()];
            return Ok(Output { pipelines }.encode_to_vec().into());
        }
        let count = if self.crosses_journals { self.lock_prefix(rows)? } else { usize::MAX };
        let mut evaluator = Evaluator::new(Items { rows, input }, self);
        let all =
            self.pipelines.iter().map(|pipeline| run_pipeline(pipeline, count, &mut evaluator));
        match all.collect() {
            Ok(pipelines) => {
                evaluator.finish();
                for command in self.commands().take(count) {
                    // The other journals of a pipeline note their own commands.
                    if !self.crosses_journals || rows.owns(&command.key) {
                        rows.note_call([&command.key]);
                    }
                }
                Ok(Output { pipelines }.encode_to_vec().into())
            }
            // The rows are usually in memory. If one is not, all others are loaded with it.
            Err(miss) => {
                let commands = self.commands().take(count);
                let others = commands.filter_map(|command| rows.get(&command.key).err());
                Err(others.fold(miss, Miss::and))
            }
        }
    }
}

impl Call {
    /// Locks the free keys in other journals, and returns how many commands can run: the first,
    /// which may have to wait, and those after it up to one that would have to.
    fn lock_prefix(&self, rows: &mut Transaction<'_>) -> Result<usize, Miss> {
        rows.require(self.commands().take(1).map(|command| &command.key))?;
        rows.lock_if_free(self.commands().map(|command| &command.key))?;
        let mut count = 1;
        for command in self.commands().skip(1) {
            let key = &command.key;
            let access =
                if self.may_write { rows.require_writable(key) } else { rows.require([key]) };
            // Pages would take further rounds, while all keys stay locked.
            let has_pages = |row: &Row| row.extent.is_some_and(|extent| extent.count > 0);
            if access.is_err() || !rows.owns(key) && rows.get(key)?.is_some_and(has_pages) {
                break;
            }
            count += 1;
        }
        Ok(count)
    }
}

/// Runs at most `count` commands.
fn run_pipeline(
    pipeline: &Pipeline,
    count: usize,
    evaluator: &mut Evaluator<'_, '_>,
) -> Result<Answers, Miss> {
    let mut answers = Answers::default();
    for command in pipeline.commands.iter().take(count) {
        let room = pipeline.reply_bytes.saturating_sub(answers.reply_bytes);
        match evaluator.run(command, room as usize) {
            Ok(outcome) => {
                answers.reply_bytes += outcome.value.len() as u64;
                // The pages must be read before a later command can replace them.
                let must_pause = outcome.root.is_some();
                answers.outcomes.push(outcome);
                if must_pause {
                    break;
                }
            }
            Err(Stop::Ended(status)) => answers.outcomes.push(status.into()),
            Err(Stop::Miss(miss)) => return Err(miss),
            Err(Stop::NeedsWrite) => {
                answers.needs_write = true;
                break;
            }
            Err(Stop::NeedsRoom(bytes)) => {
                answers.reply_bytes += bytes as u64;
                break;
            }
        }
    }
    Ok(answers)
}
