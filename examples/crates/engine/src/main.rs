//! Writes a record to disk, waits until it is durable, and finds it again after a restart.

use kvorum_engine::*;
use kvorum_node::{ActorId, KeyspaceId, LogSeq, Record, ShardIndex, StoreError, StoredKey};
use kvorum_vclock::{Dot, Timestamp};
use std::sync::{Arc, mpsc};

struct Notify(mpsc::Sender<Result<LogSeq, StoreError>>);
impl Completions for Notify {
    fn durable(&self, _: ShardIndex, seq: LogSeq) {
        _ = self.0.send(Ok(seq));
    }
    fn failed(&self, error: &StoreError) {
        _ = self.0.send(Err(error.clone()));
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let key = StoredKey::new(KeyspaceId(1), kvorum_ring::PartitionId(0), b"last-start");
    std::fs::create_dir_all("data")?;
    for start in 1..=2 {
        let (sender, reports) = mpsc::channel();
        let (directory, completions) = ("data".as_ref(), Arc::new(Notify(sender)));
        let (durability, memory) = (Durability::Always, Shares::of(MIN_MEMORY));
        let expiry = Expiry { unix_ms: Arc::new(|| 0), grace_ms: 0 }; // nothing expires here
        let opening = Opening { directory, durability, memory, expiry, completions, damaged: &[] };
        let engine = EngineKind::Lsm.open(opening)?;
        println!("start {start} finds the record: {}", engine.get(&key)?.is_some());

        let dot = Dot { time: Timestamp::from_bits(start), actor: ActorId(1) };
        let changes = vec![(key.clone(), Some(Record::lww(dot, Some(b"here"), None)))];
        let batch = Batch { shard: ShardIndex(0), seq: LogSeq(start), changes };
        if engine.submit(batch) == Submitted::Pending {
            reports.recv()??;
        }
        engine.close()?;
    }
    Ok(())
}
