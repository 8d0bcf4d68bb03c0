//! Several interpreters on one shard.

use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_cluster::{KeyspaceChange, Mode};
use kvorum_journal::{Extent, Miss, Row, Transaction};
use kvorum_record::{Entry, KeyspaceId, Record, Status, StoredKey, Unapplied};
use kvorum_ring::Placement;

use super::cluster::*;
use crate::strong::journal::{Action, PageRequest};
use crate::strong::{
    CallInput, Evaluation, Interpreter, InterpreterId, Invocation, KeyCommand, Procedure,
    ProcedureInput,
};
use crate::{Attempt, ClientOperation, ClientResponse, FailureKind, ShardConfig};

const OTHER: InterpreterId = InterpreterId::new(7);
const OTHER_TAG: u32 = 9;
const LIMIT_BYTES: usize = 1024;

/// An interpreter that answers with its name.
#[derive(Clone, Copy, Debug)]
struct Named {
    name: &'static str,
    tag: u32,
}

/// Stores its input as the root of `k`. With the input `slow`, it first works for a second.
#[derive(Debug)]
struct StoreRoot {
    owner: Named,
    value: Bytes,
    started_ms: Option<u64>,
}

pub(super) fn register(options: &mut ShardConfig) {
    options.interpreters.insert(InterpreterId::REDIS, Arc::new(Named { name: "redis", tag: 1 }));
    options.interpreters.insert(OTHER, Arc::new(Named { name: "other", tag: OTHER_TAG }));
}

impl Interpreter for Named {
    fn start(&self, input: &Bytes) -> Option<(Box<dyn Procedure>, Vec<Bytes>)> {
        Some((
            Box::new(StoreRoot { owner: *self, value: input.clone(), started_ms: None }),
            vec![bytes("k")],
        ))
    }

    fn limit_bytes(&self) -> usize {
        LIMIT_BYTES
    }

    fn expired(&self, _: &str, _: u32, _: &[u8]) -> Vec<Bytes> {
        Vec::new()
    }

    fn flatten(&self, _: &Row, _: &mut Transaction<'_>, _: usize) -> Result<Option<Bytes>, Miss> {
        Ok(Some(bytes(self.name)))
    }

    fn needs_journal(&self, _: &Row) -> bool {
        self.tag == OTHER_TAG
    }

    fn try_load(&self, _: &StoredKey) -> Option<Option<Record>> {
        None
    }

    fn owns_tag(&self, tag: u32) -> bool {
        tag == self.tag
    }

    fn evaluate(&self, call: &Bytes, _: CallInput<'_>) -> Option<Evaluation> {
        let next = Some(Entry::new(call.clone(), 0, None));
        Some(Evaluation::Change { next, output: bytes(self.name), steps: 1 })
    }
}

impl Procedure for StoreRoot {
    fn run(&mut self, rows: &mut Transaction<'_>, input: ProcedureInput) -> Result<Bytes, Miss> {
        let started_ms = *self.started_ms.get_or_insert(input.unix_ms);
        if self.value == "slow" && input.unix_ms < started_ms + 1000 {
            return Err(Miss::BUSY);
        }
        let mut root = Row::new(self.value.clone());
        root.tag = self.owner.tag;
        root.extent = Some(Extent::new(rows.version().into(), 0));
        rows.put("k", root);
        Ok(bytes(self.owner.name))
    }
}

/// A cluster, and a keyspace with a journal.
fn with_journal() -> (Cluster, KeyspaceId) {
    let mut cluster = Cluster::led();
    let place = KeyspaceChange::create("journal", Mode::Strong, Placement::Single(PARTITION));
    let (catalog, keyspace) = cluster.spec.catalog.apply(&place).unwrap();
    cluster.spec.catalog = Arc::new(catalog);
    cluster.publish();
    (cluster, keyspace.id)
}

/// Runs an operation through a node that has to forward it.
fn run(cluster: &mut Cluster, keyspace: KeyspaceId, operation: ClientOperation) -> ClientResponse {
    let ticket = cluster.ask_in(D, keyspace, operation);
    cluster.finish(ticket)
}

fn call(interpreter: InterpreterId) -> ClientOperation {
    ClientOperation::call(bytes("k"), Invocation::new(interpreter, bytes("add")), None)
}

fn procedure(interpreter: InterpreterId, input: &str) -> ClientOperation {
    let id = 1 + u64::from(interpreter.number());
    let attempt = Attempt { id, retried_after_ms: None, first_asked: None };
    ClientOperation::procedure(
        bytes("k"),
        Invocation::new(interpreter, bytes(input)),
        Some(attempt),
    )
}

#[test]
fn a_call_goes_to_its_interpreter_with_any_placement() {
    let (mut cluster, journal) = with_journal();
    for keyspace in [LOCKS, journal] {
        assert_eq!(sum(run(&mut cluster, keyspace, call(InterpreterId::REDIS))), 1);
        let updated = run(&mut cluster, keyspace, call(OTHER)).into_updated().unwrap();
        assert_eq!(updated.output, "other");
        assert_eq!(text(&run(&mut cluster, keyspace, get("k"))).as_deref(), Some("add"));
    }
}

#[test]
fn a_procedure_and_its_rows_go_to_their_interpreter() {
    let (mut cluster, journal) = with_journal();
    let storage_id = cluster.spec.catalog.storage_id(journal).unwrap();
    let page = PageRequest { for_key_placement: true, ..PageRequest::default() };
    let conversion = KeyCommand::on_partition(storage_id, PARTITION, Action::Page(page));
    for (interpreter, name, status) in [
        (InterpreterId::REDIS, "redis", Status::Applied),
        (OTHER, "other", Status::Unapplied(Unapplied::NeedsJournal)),
    ] {
        let response = run(&mut cluster, journal, procedure(interpreter, "root"));
        assert_eq!(response.into_updated().unwrap().output, name);
        assert_eq!(text(&run(&mut cluster, journal, get("k"))).as_deref(), Some(name));
        let response = run(&mut cluster, journal, ClientOperation::Command(conversion.clone()));
        assert_eq!(response.into_outcome().unwrap().status, status);
    }
}

#[test]
fn a_procedure_beyond_its_limit_is_too_large() {
    let (mut cluster, journal) = with_journal();
    let large = procedure(OTHER, &"x".repeat(LIMIT_BYTES));
    let updated = run(&mut cluster, journal, large).into_updated().unwrap();
    assert!(updated.is_too_large && !updated.is_applied, "{updated:?}");
}

#[test]
fn an_unknown_interpreter_fails_without_effect() {
    let (mut cluster, journal) = with_journal();
    let unknown = InterpreterId::new(8);
    for (keyspace, operation) in
        [(LOCKS, call(unknown)), (journal, call(unknown)), (journal, procedure(unknown, "root"))]
    {
        let error = run(&mut cluster, keyspace, operation).into_updated().unwrap_err();
        assert_eq!(error.kind, FailureKind::Invalid);
        assert!(error.message.contains("has no interpreter 8"), "{error}");
        assert_eq!(text(&run(&mut cluster, keyspace, get("k"))), None);
    }
    assert_eq!(cluster.leaders(), [A]);
}

#[test]
fn a_leader_that_has_announced_the_stall_after_a_slow_procedure_stays() {
    let (mut cluster, journal) = with_journal();
    let term = cluster.register(B).promised();
    let ticket = cluster.ask_in(B, journal, procedure(InterpreterId::REDIS, "slow"));
    cluster.wait(Duration::from_millis(900));
    cluster.node(A).is_paused = true;
    cluster.wait(Duration::from_millis(1500));
    cluster.node(A).is_paused = false;
    assert!(cluster.finish(ticket).into_updated().unwrap().is_applied);
    assert_eq!(cluster.register(B).promised(), term);
}
