//! Keeps large calls within their leader's memory: it bounds their size, and has them wait on this
//! node until the leader admits them.

use std::time::Duration;

use kvorum_frontend::memory::{Limits, MEMORY_TIMEOUT, TooLarge};
use kvorum_frontend::{ApiRequest, RequestKind, Right, random};
use kvorum_node::ClientOperation;
use kvorum_node::strong::Invocation;
use kvorum_redis::Reason;
use kvorum_redis_leader::call::{GroupCall, Mode, Output, Verdict};
use prost::Message;
use tokio::time::{Instant, sleep};

use super::ranges;
use crate::db::Db;
use crate::fault::{Fault, malformed};

/// A call is large if it and its replies exceed the command memory divided by this.
const LARGE_DIVISOR: usize = 8;
const MIN_PAUSE: Duration = Duration::from_millis(5);
const MAX_PAUSE: Duration = Duration::from_millis(100);
const BUSY: &str = "the database's leader is busy with other large commands; try again";

/// Whether a call that takes `bytes`, with its replies, needs a ticket. The leader of an earlier
/// version knows none.
pub(super) fn is_large(db: Db<'_>, bytes: usize) -> bool {
    bytes > db.client.account.limits().command / LARGE_DIVISOR && ranges::is_upgraded(db.shared())
}

/// The most that a call of `call_bytes` may return. The replies of a write are in its commit too,
/// for retries, so a leader cannot hold the largest of both.
pub(super) fn max_reply_bytes(limits: Limits, call_bytes: usize, writes: bool) -> usize {
    let large_bytes = limits.command / LARGE_DIVISOR;
    if writes && call_bytes > large_bytes {
        too_large(limits).limit_bytes.saturating_sub(call_bytes).max(large_bytes)
    } else {
        usize::MAX
    }
}

/// The refusal of a write that exceeds [`max_reply_bytes`].
pub(super) fn too_large(limits: Limits) -> TooLarge {
    let remedy = "send and read large values in separate commands or transactions";
    TooLarge { limit_bytes: limits.command / 2, remedy }
}

/// Waits until the leader admits a large call, and returns its ticket. The caller must have its own
/// memory already, because all later calls wait for it.
pub(super) async fn admission(
    db: Db<'_>,
    call: &GroupCall,
    right: Right,
    timeout: Duration,
) -> Result<u64, Fault> {
    let ticket = random();
    let question = GroupCall {
        database: call.database,
        key: call.key.clone(),
        mode: Mode::Admission.into(),
        ticket: Some(ticket),
        ..GroupCall::default()
    };
    let mut invocation = Invocation::default();
    invocation.input = question.encode_to_vec().into();
    let bytes = invocation.input.len();
    let started = Instant::now();
    loop {
        let operation = ClientOperation::procedure(call.key.clone(), invocation.clone(), None);
        let keyspace = db.database.keyspace().to_owned();
        let request = ApiRequest::procedure(keyspace, timeout, operation, right);
        let answer = db.client.link.send(RequestKind::Transact, bytes, usize::MAX, request).await?;
        let (response, _) = answer.expect("a response without a limit is kept");
        let output = Output::decode(response.into_updated()?.output).map_err(|_| malformed())?;
        if !matches!(output.verdict, Some(Verdict::NotAdmitted(()))) {
            return Ok(ticket);
        }
        if started.elapsed() >= MEMORY_TIMEOUT || db.host().is_draining() {
            return Err(Fault::Unavailable(BUSY.to_owned(), Some(Reason::Memory)));
        }
        sleep((started.elapsed() / 8).clamp(MIN_PAUSE, MAX_PAUSE)).await;
    }
}
