//! The memory for the batches of a thread's watches. They get that for large ones in the order of
//! asking.

use std::sync::Arc;
use std::time::Duration;

use kvorum_frontend::memory::{Allowance, Charge, Share};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::sleep;

use super::CHUNK_BYTES;
use crate::api::data;

/// A larger batch has all of this to itself.
const LIMIT_BYTES: usize = 16 << 20;
/// How often a watch checks whether the node's other clients have left room for its batch.
const PAUSE: Duration = Duration::from_millis(50);

thread_local! {
    static FREE: Arc<Semaphore> = Arc::new(Semaphore::new(LIMIT_BYTES));
}

pub(super) struct Loan {
    /// A small batch needs none, and therefore never waits behind large ones.
    permit: Option<OwnedSemaphorePermit>,
    _charge: Charge,
}

impl Loan {
    pub(super) fn try_take(bytes: usize) -> Option<Self> {
        let mut permit = None;
        if bytes > CHUNK_BYTES {
            permit = Some(FREE.with(Arc::clone).try_acquire_many_owned(permits(bytes)).ok()?);
        }
        Some(Self { permit, _charge: charge(&data::allowance(), bytes)? })
    }

    pub(super) async fn take(bytes: usize) -> Self {
        let mut permit = None;
        if bytes > CHUNK_BYTES {
            permit = FREE.with(Arc::clone).acquire_many_owned(permits(bytes)).await.ok();
        }
        loop {
            if let Some(charge) = charge(&data::allowance(), bytes) {
                return Self { permit, _charge: charge };
            }
            sleep(PAUSE).await;
        }
    }

    /// Whether others may be waiting. The first watch to wait takes all permits that are free.
    pub(super) fn is_wanted(&self) -> bool {
        self.permit.as_ref().is_some_and(|permit| {
            permit.semaphore().available_permits() == 0
                || !data::allowance().has_room(0, Share::Quarter)
        })
    }
}

/// A batch ends only with its transaction, so one of any size must get its turn.
fn charge(allowance: &Arc<Allowance>, bytes: usize) -> Option<Charge> {
    let awaited = bytes.min(allowance.current_limits().messages() / 4);
    allowance.make_room(awaited, Share::of_response(bytes)).then(|| Charge::new(allowance, bytes))
}

fn permits(bytes: usize) -> u32 {
    bytes.min(LIMIT_BYTES - 1) as u32
}
