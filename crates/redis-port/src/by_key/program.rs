//! Runs a program on one key, atomically. One that only reads is evaluated here, and any other at
//! the key's leader. If it is too slow or too large for that, it is evaluated here after all, and
//! its result is stored on condition that the key has not changed. If the key has, the leader is
//! asked again, with a larger budget.

use std::sync::Arc;

use bytes::Bytes;
use kvorum_frontend::Right;
use kvorum_redis::{Program, Reason, Reply, Step};
use kvorum_redis_leader::tier::{Replies, Tier, weight};

use crate::db::Db;
use crate::db::calls::{call, detach, write_back};
use crate::db::escalation::escalate;
use crate::fault::{Fault, Retry, malformed};

pub(crate) async fn run(db: Db<'_>, key: &Bytes, program: &Program) -> Result<Replies, Fault> {
    match run_quickly(db, key, program).await? {
        Some(replies) => Ok(replies),
        None => Box::pin(run_slowly(db, key, program)).await,
    }
}

/// Runs one unconditional step.
pub(crate) async fn run_step(db: Db<'_>, key: &Bytes, step: Step) -> Result<Reply, Fault> {
    let replies = run(db, key, &Program::new(vec![step])).await?;
    replies.and_then(|mut replies| replies.pop()).ok_or_else(malformed)
}

/// Runs a program, unless it needs more than a shard thread's budget.
pub(crate) async fn run_quickly(
    db: Db<'_>,
    key: &Bytes,
    program: &Program,
) -> Result<Option<Replies>, Fault> {
    // On a full disk, the leader would refuse any script. Evaluated on this node, one that only
    // reads or deletes needs no space.
    if program.steps.iter().any(|step| matches!(step, Step::Script(_))) && db.has_full_disk(key) {
        return Ok(None);
    }
    if !program.is_read_only() {
        return Ok(call(db, key, program, false).await?.map(|(replies, _)| replies));
    }
    let mut found = db.read(key).await?;
    let Ok(replies) = Tier::shard().run(program, key, &mut found.slot, found.version) else {
        return Ok(None);
    };
    let Some(replies) = replies else {
        // The program has run, but its condition does not hold.
        return Ok(Some(None));
    };
    // Decoding can multiply a value, and the reads of a pipeline arrive together.
    let fits = db.client.account.can_spare(weight(&replies).saturating_sub(found.memory.bytes()));
    if !fits {
        return Ok(None);
    }
    Ok(Some(Some(detach(replies, found.memory.bytes()))))
}

async fn run_slowly(db: Db<'_>, key: &Bytes, program: &Program) -> Result<Replies, Fault> {
    if !program.is_read_only() {
        db.authorize(Right::Write)?;
    }
    let db = db.as_next()?.patient();
    let _alone = db.client.slow_program.lock().await;
    let program = Arc::new(program.clone());
    let mut may_ask_leader = true;
    let mut retry = Retry::new(db.host(), true);
    loop {
        if let Some(replies) = run_here(db, key, Arc::clone(&program)).await? {
            return Ok(replies);
        }
        if std::mem::take(&mut may_ask_leader)
            && let Some((replies, _)) = call(db, key, &program, true).await?
        {
            return Ok(replies);
        }
        let why = "other clients keep changing the key while this command runs; nothing was \
                   written. Do less in one transaction or script";
        retry.after(Fault::Unavailable(why.to_owned(), Some(Reason::WorkLimit))).await?;
    }
}

/// Evaluates a program on this node; `None` if the key has changed meanwhile.
async fn run_here(
    db: Db<'_>,
    key: &Bytes,
    program: Arc<Program>,
) -> Result<Option<Replies>, Fault> {
    let found = db.read(key).await?;
    let name = key.clone();
    let mut slot = found.slot;
    let task =
        move |tier: &mut Tier| Ok((tier.run(&program, &name, &mut slot, found.version)?, slot));
    let ((replies, slot), _memory) = escalate(db, task).await?;
    let replies = replies.map(|replies| detach(replies, found.memory.bytes()));
    if slot.is_changed() && write_back(db, key, found.version, slot.into_entry()).await?.is_none() {
        return Ok(None);
    }
    Ok(Some(replies))
}
