//! The effects of a [unit](crate::unit) with many writes or messages. Its worker does all that
//! takes time for each of them, so that the shard thread can accept them in constant time.

use bytes::Bytes;
use kvorum_journal::{Detail, Prepared, Snapshot};
use kvorum_redis::Interruption;

use crate::footprint::Trail;
use crate::unit::{Evaluated, Source};

/// About this many of the written keys stand for all, in the samples from which ranges are split.
const SAMPLED_KEYS: usize = 64;

#[derive(Debug)]
pub(crate) struct LargeEffects {
    pub(crate) prepared: Prepared,
    pub(crate) trail: Trail,
    /// Some of the written keys, with the lowest and the highest.
    pub(crate) sampled_keys: Vec<Bytes>,
    pub(crate) has_messages: bool,
}

impl LargeEffects {
    /// Takes the effects out of `unit`. The rows that they replace are read from `source`.
    pub(crate) fn take(
        unit: &mut Evaluated,
        snapshot: &Snapshot,
        source: &mut dyn Source,
    ) -> Result<Self, Interruption> {
        let mut trail = Trail::default();
        trail.add(unit);
        unit.reads.clear();
        let keys = unit.writes.iter().map(|(key, _)| key);
        let spread = keys.clone().step_by(unit.writes.len() / SAMPLED_KEYS + 1);
        let sampled_keys = spread.chain(keys.clone().min()).chain(keys.max()).cloned().collect();
        let has_messages = !unit.messages.is_empty();
        let prepared = snapshot.prepare(
            std::mem::take(&mut unit.writes),
            std::mem::take(&mut unit.pages),
            std::mem::take(&mut unit.messages),
            |key| source.row(key, Detail::Value),
        )?;
        Ok(Self { prepared, trail, sampled_keys, has_messages })
    }
}
