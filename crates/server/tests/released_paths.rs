//! Released items that now live in `kvorum-engine` keep their `kvorum_server` paths.
//!
//! Tools that compare public APIs do not follow re-exports into other crates, so this file names
//! every such item, field, variant and method. It fails to compile if one of them changes.

#![expect(dead_code, reason = "these functions only have to compile")]

use std::fmt::{Debug, Display};
use std::path::Path;
use std::sync::Arc;

use kvorum_node::{
    KeyRange, KeyspaceId, LogSeq, Page, Phases, Record, ShardIndex, StoreError, StoredKey,
};
use kvorum_server::engine::{
    Batch, Checked, Completions, Damage, Durability, Engine, EngineKind, Expiry, Figure,
    FigureKind, LsmEngine, MemoryEngine, Number, Opening, Submitted, TryGet, Unit,
};
use kvorum_server::memory::{MIN_MEMORY, Shares, limit};

/// Implements only the methods that were required when the traits were released.
struct External;

impl Completions for External {
    fn durable(&self, _: ShardIndex, _: LogSeq) {}
    fn failed(&self, _: &StoreError) {}
}

impl Engine for External {
    fn try_get(&self, _: &StoredKey) -> TryGet {
        TryGet::Absent
    }
    fn get(&self, _: &StoredKey) -> Result<Option<Record>, StoreError> {
        Ok(None)
    }
    fn scan(&self, _: &KeyRange, _: u32) -> Result<Page, StoreError> {
        Ok(Page::default())
    }
    fn submit(&self, _: Batch) -> Submitted {
        Submitted::Durable
    }
    fn drop_keyspace(&self, _: KeyspaceId) -> Result<bool, StoreError> {
        Ok(false)
    }
    fn check(&self, _: &mut dyn FnMut(u64) -> bool) -> Result<Checked, StoreError> {
        Ok(Checked::default())
    }
    fn size_bytes(&self) -> u64 {
        0
    }
    fn close(&self) -> Result<(), StoreError> {
        Ok(())
    }
}

fn provided_methods(damage: &Damage) -> (Vec<Figure>, Phases) {
    External.damaged(damage);
    (External.figures(), External.phases())
}

fn struct_fields(
    changes: Vec<(StoredKey, Option<Record>)>,
    numbers: Vec<(Option<(&'static str, String)>, Number)>,
) -> (Batch, Checked, Figure, Shares) {
    let damage = Damage { table: Some(String::new()), what: String::new() };
    (
        Batch { shard: ShardIndex(0), seq: LogSeq(0), changes },
        Checked { tables: 0_u64, damage: vec![damage], note: "" },
        Figure { name: "", help: "", unit: Some(Unit::Bytes), kind: FigureKind::Gauge, numbers },
        Shares { process: 0_u64, memtables: 0_u64, blocks: 0_u64, records: 0_u64 },
    )
}

fn variants(all: (TryGet, Submitted, EngineKind, Durability, Number, FigureKind, Unit)) {
    let (TryGet::Hit(Record { .. }) | TryGet::Absent | TryGet::WouldBlock | TryGet::Failed(_)) =
        all.0;
    let (Submitted::Durable | Submitted::Pending) = all.1;
    let (EngineKind::Lsm | EngineKind::Sled | EngineKind::Memory) = all.2;
    let (Durability::Always | Durability::Interval | Durability::Never) = all.3;
    let (Number::Whole(0_u64..) | Number::Real(_)) = all.4;
    let (FigureKind::Counter | FigureKind::Gauge) = all.5;
    let (Unit::Bytes | Unit::Seconds) = all.6;
}

fn trait_implementations() {
    fn debug<T: Debug + Send + Sync>() {}
    fn clone<T: Clone + Debug + Send + Sync>() {}
    fn partial_eq<T: Clone + Debug + PartialEq + Send + Sync>() {}
    fn eq<T: Debug + Eq + Send + Sync>() {}
    fn copy<T: Copy>() {}
    fn display<T: Display>() {}
    fn engine<T: Engine + Debug>() {}
    fn filter<T: kvorum_lsm::CompactionFilter>() {}

    debug::<(Batch, TryGet)>();
    clone::<(Checked, Expiry)>();
    partial_eq::<(Damage, Figure, Number)>();
    eq::<(Submitted, Damage, EngineKind, Durability, FigureKind, Unit, Shares)>();
    copy::<(EngineKind, Durability, Number, FigureKind, Unit, Shares)>();
    display::<EngineKind>();
    engine::<LsmEngine>();
    engine::<MemoryEngine>();
    filter::<Expiry>();
}

fn opening(directory: &Path) -> Opening<'_> {
    Opening {
        directory,
        durability: Durability::Never,
        memory: Shares::of(MIN_MEMORY),
        expiry: Expiry { unix_ms: Arc::new(|| 0_u64), grace_ms: 0_u64 },
        completions: Arc::new(External),
        damaged: &[],
    }
}

fn constructors(directory: &Path) -> (Result<LsmEngine, StoreError>, MemoryEngine) {
    (LsmEngine::open(opening(directory)), MemoryEngine::default())
}

#[cfg(feature = "sled")]
fn sled(directory: &Path) -> Result<impl Engine + Debug, StoreError> {
    kvorum_server::engine::SledEngine::open(opening(directory))
}

#[test]
fn the_sled_feature_reaches_the_engine_crate() {
    let directory = tempfile::tempdir().unwrap();
    let opened: Result<Arc<dyn Engine>, StoreError> =
        EngineKind::Sled.open(opening(directory.path()));
    if cfg!(feature = "sled") {
        opened.unwrap().close().unwrap();
    }
}

#[test]
fn the_memory_module_exports_the_shares_of_the_engine_crate() {
    let budget: u64 = limit::available().max(MIN_MEMORY);
    let shares: kvorum_engine::Shares = Shares::of(budget);
    let count: usize = shares.memtable_count();
    assert_eq!(shares.total(), budget);
    assert_eq!(shares.memtable_bytes(), shares.memtables / count as u64);
}
