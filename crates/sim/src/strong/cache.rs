//! The workload of a cache. Its keys gain and lose their expiry, and one row lists those without
//! any, so a procedure can check that eviction has spared them.

use std::collections::BTreeMap;

use bytes::{Buf, Bytes};
use kvorum_journal::{Fill, Miss, Quota, Row, Transaction};
use kvorum_node::ClientOperation;
use kvorum_node::strong::{Invocation, Procedure, ProcedureInput};
use kvorum_record::KeyspaceId;
use kvorum_ring::PartitionId;

use super::procedure::attempt;
use crate::random::{Purpose, Random};

const GROUPS: u64 = 2;
const KEYS_PER_GROUP: u64 = 32;
/// It outlasts the run, whatever the clocks do.
const LONG_TTL_MS: u64 = 1 << 32;
/// The first byte of the input, which is longer than that of a message.
const MARK: u8 = b'c';

/// A procedure whose output is empty, or describes a violation.
#[derive(Clone, Copy, Debug)]
pub(super) struct Visit {
    pub(super) seed: u64,
}

/// What the member knows that divides a limit among the journals.
#[derive(Default)]
pub(crate) struct Shares {
    pub(crate) max_bytes: u64,
    pub(crate) fills: BTreeMap<PartitionId, Fill>,
    quotas: BTreeMap<PartitionId, Option<Quota>>,
}

impl Shares {
    pub(crate) fn divide(&mut self, seed: u64) {
        let fills: Vec<_> = self.fills.values().copied().collect();
        let quotas = Quota::divide(self.max_bytes, &fills, seed);
        self.quotas = self.fills.keys().copied().zip(quotas).collect();
    }

    pub(super) fn operation(&self, id: KeyspaceId, partition: PartitionId) -> ClientOperation {
        ClientOperation::fill(id, partition, self.quotas.get(&partition).copied().flatten())
    }
}

impl Visit {
    pub(super) fn decode(input: &[u8]) -> Option<Self> {
        Some(Self { seed: u64::from_be_bytes(input.strip_prefix(&[MARK])?.try_into().ok()?) })
    }

    pub(super) fn operation(self) -> ClientOperation {
        let mut invocation = Invocation::default();
        invocation.input = [&[MARK][..], &self.seed.to_be_bytes()].concat().into();
        invocation.needs_space = true;
        ClientOperation::procedure(self.list(), invocation, Some(attempt(self.seed)))
    }

    /// The key that it visits.
    pub(super) fn key(self) -> Bytes {
        self.key_at(Random::stream(self.seed, Purpose::Bank).below(KEYS_PER_GROUP)).into()
    }

    fn key_at(self, index: u64) -> String {
        format!("cached{index}{{{}}}", self.seed % GROUPS)
    }

    /// The row with a bit for each key of the group that has no expiry.
    pub(super) fn list(self) -> Bytes {
        format!("permanent{{{}}}", self.seed % GROUPS).into()
    }
}

impl Procedure for Visit {
    fn run(&mut self, rows: &mut Transaction<'_>, input: ProcedureInput) -> Result<Bytes, Miss> {
        let mut random = Random::stream(self.seed, Purpose::Bank);
        let index = random.below(KEYS_PER_GROUP);
        let key = self.key_at(index);
        let mut permanent = rows.get(&self.list())?.map_or(0, |row| row.value.clone().get_u64());
        if rows.get(key.as_bytes())?.is_none() && permanent & 1 << index != 0 {
            return Ok(format!("{key} is gone, although it had no expiry").into());
        }
        permanent &= !(1 << index);
        let mut row = Row::new(vec![0; random.index(100)]);
        match random.below(10) {
            0 => {
                rows.touch(key.as_bytes());
                return Ok(Bytes::new());
            }
            1 => rows.delete(key),
            2..4 => {
                permanent |= 1 << index;
                rows.put(key, row);
            }
            kind => {
                let ttl_ms = if kind == 4 { random.below(1000) } else { LONG_TTL_MS };
                row.expires_at_ms = Some(input.unix_ms + ttl_ms);
                rows.put(key, row);
            }
        }
        rows.put(self.list(), Row::new(permanent.to_be_bytes().to_vec()));
        Ok(Bytes::new())
    }
}
