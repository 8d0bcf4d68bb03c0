//! Reports the journals that a rollback has left with one side of a move or of a transaction across
//! ranges, and takes an operator's acceptance to them.

use super::{Env, Name, schedule};
use crate::shard::context::Context;
use crate::{FailureKind, RequestError};

/// Tells the layer `histories` whether a journal has a loss. Call it after the journal has been
/// advanced or closed.
pub(super) fn report(env: &mut Env<'_>, name: Name) {
    let mut has_loss = false;
    if let Some(opened) = env.state.journals.open.get_mut(&name) {
        if env.cx.config().is_volatile {
            opened.journal.accept_loss();
        } else {
            has_loss = opened.journal.has_loss();
        }
    }
    let histories = &mut env.store.histories;
    histories.has_news |= if has_loss {
        histories.incomplete.insert(name)
    } else {
        histories.incomplete.remove(&name)
    };
}

/// Lets all journals that this shard leads go on despite their losses.
pub(crate) fn accept_losses(env: &mut Env<'_>) {
    for name in env.store.histories.incomplete.clone() {
        if let Some(opened) = env.state.journals.open.get_mut(&name) {
            opened.journal.accept_loss();
            schedule(env, name);
        }
    }
}

pub(super) fn rejection(cx: &Context) -> RequestError {
    let why = "after a rollback, the journal of these keys has only one side of a move or of a \
               transaction across ranges; see `kvctl health`";
    cx.own(RequestError::new(FailureKind::Rejected, why))
}
