//! Reads the stamps, and the descriptions of the abandoned copies, at startup.

use core::time::Duration;

use bytes::Bytes;
use kvorum_cluster::StoreError;

use super::{Env, Keeper, RETRY_DELAY, forget_retired};
use crate::shard::io::PAGE_BYTES;
use crate::shard::operation::InFlight;
use crate::shard::store::histories::format;
use crate::{Op, Page, ShardEffect};

#[derive(Debug, Default)]
pub(super) struct Load {
    op: Option<Op>,
    after: Option<Bytes>,
}

impl Load {
    /// Returns whether more records follow; `None` if one is corrupt.
    fn take(&mut self, env: &mut Env<'_>, Page { rows, more }: Page) -> Option<bool> {
        for (key, record) in rows {
            env.store.histories.load(env.cx, &key, &record)?;
            self.after = Some(key.key());
        }
        Some(more)
    }
}

impl InFlight<Keeper> for Load {
    fn is_background(&self) -> bool {
        true
    }

    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = Some(op);
        let range = format::range(self.after.as_deref());
        env.cx.emit(ShardEffect::Scan { op, range, limit_bytes: PAGE_BYTES, until: Duration::MAX });
    }

    fn on_scanned(&mut self, env: &mut Env<'_>, page: Result<Page, StoreError>) {
        match page.ok().and_then(|page| self.take(env, page)) {
            Some(true) => env.cx.restart(),
            Some(false) => {
                let histories = &mut env.store.histories;
                histories.is_loaded = true;
                histories.has_news = !histories.abandoned().is_empty();
                forget_retired(env);
                env.cx.end();
            }
            // Without its stamp, a copy would agree with any history.
            None => {
                let op = self.op.expect("it has started");
                env.cx.wake_at(env.cx.now().elapsed + RETRY_DELAY, op);
            }
        }
    }

    fn on_timeout(&mut self, env: &mut Env<'_>) {
        env.cx.restart();
    }
}
