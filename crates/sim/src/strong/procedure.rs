//! The one procedure of simulated nodes: it announces a message, and numbers it by a row that it
//! has not declared. Most are busy between the read and the write, as if on another thread.

use core::sync::atomic::{AtomicBool, Ordering};
use std::sync::Arc;

use bytes::{Buf, Bytes};
use kvorum_journal::{Miss, Row, Transaction};
use kvorum_node::strong::{Interpreter, Invocation, Procedure, ProcedureInput};
use kvorum_node::{Attempt, ClientOperation};

use super::messages::Post;

/// Holds the last message. It is in the bank's group, but outside its range.
const KEY: &[u8] = b"post{bank}";

/// The interpreter of one process.
#[derive(Clone, Debug, Default)]
pub(crate) struct Worker {
    is_busy: Arc<AtomicBool>,
}

#[derive(Debug)]
struct Publish {
    id: u64,
    worker: Worker,
    busy_runs: u64,
    /// Its message, and the turn in which that was numbered.
    prepared: Option<(Post, u64)>,
}

pub(super) fn publish(id: u64) -> ClientOperation {
    let mut invocation = Invocation::default();
    invocation.input = Bytes::copy_from_slice(&id.to_be_bytes());
    invocation.needs_space = true;
    let attempt = Attempt { id, retried_after_ms: None, first_asked: None };
    ClientOperation::procedure(KEY.into(), invocation, Some(attempt))
}

impl Worker {
    /// Whether a procedure was busy since the last call.
    pub(crate) fn take_busy(&self) -> bool {
        self.is_busy.swap(false, Ordering::Relaxed)
    }
}

impl Interpreter for Worker {
    fn start(&self, input: &Bytes) -> Option<(Box<dyn Procedure>, Vec<Bytes>)> {
        let id = input.clone().get_u64();
        let publish = Publish { id, worker: self.clone(), busy_runs: id % 4, prepared: None };
        Some((Box::new(publish), Vec::new()))
    }

    fn limit_bytes(&self) -> usize {
        1024
    }

    fn expired(&self, _: &str, _: u32, _: &[u8]) -> Vec<Bytes> {
        Vec::new()
    }
}

impl Procedure for Publish {
    fn run(&mut self, rows: &mut Transaction<'_>, _: ProcedureInput) -> Result<Bytes, Miss> {
        let post = match self.prepared {
            Some((post, turn)) if turn == rows.turn() => post,
            _ => Post::after(rows.get(KEY)?.map(|row| Post::decode(&row.value)), self.id),
        };
        self.prepared = Some((post, rows.turn()));
        rows.announce(post.encode());
        if self.busy_runs > 0 {
            self.busy_runs -= 1;
            self.worker.is_busy.store(true, Ordering::Relaxed);
            return Err(Miss::BUSY);
        }
        rows.put(KEY.into(), Row::new(post.encode()));
        Ok(post.encode())
    }
}
