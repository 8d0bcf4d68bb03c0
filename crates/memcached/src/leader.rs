//! Runs calls on a journal's leader.

mod evaluate;
mod item;

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_frontend::ShardAccess;
use kvorum_journal::{Miss, Row, Transaction};
use kvorum_node::strong::{Interpreter, Procedure, ProcedureInput};
use kvorum_record::{Record, StoredKey};
use prost::Message;

use crate::command::{Answers, Call, Output, Pipeline};
use evaluate::{Evaluator, Stop};
use item::Items;

/// What one call may load, and what it may write.
const LIMIT_BYTES: usize = 8 << 20;

/// Items are Redis strings, so that interpreter answers for their pages and their expiry.
pub(crate) struct MemcachedInterpreter(pub(crate) AssertUnwindSafe<Arc<dyn ShardAccess>>);

impl Interpreter for MemcachedInterpreter {
    fn start(&self, input: &Bytes) -> Option<(Box<dyn Procedure>, Vec<Bytes>)> {
        Some((Box::new(Call::decode(input.clone()).ok()?), Vec::new()))
    }

    fn limit_bytes(&self) -> usize {
        LIMIT_BYTES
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
        self.0.try_load(key)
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
        let mut evaluator = Evaluator::new(Items { rows, input }, self.may_write);
        let all = self.pipelines.iter().map(|pipeline| run_pipeline(pipeline, &mut evaluator));
        match all.collect() {
            Ok(pipelines) => {
                evaluator.finish();
                for command in self.commands() {
                    rows.note_call([&command.key]);
                }
                Ok(Output { pipelines }.encode_to_vec().into())
            }
            // The rows are usually in memory. If one is not, all others are loaded with it.
            Err(miss) => {
                let others = self.commands().filter_map(|command| rows.get(&command.key).err());
                Err(others.fold(miss, Miss::and))
            }
        }
    }
}

fn run_pipeline(pipeline: &Pipeline, evaluator: &mut Evaluator<'_, '_>) -> Result<Answers, Miss> {
    let mut answers = Answers::default();
    for command in &pipeline.commands {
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
