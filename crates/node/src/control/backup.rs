//! The entry point of [`Control`] for recording a backup.

use core::time::Duration;

use super::consensus::changes::ChangeKind;
use super::{Control, ControlEffect};
use crate::{BackupRecord, Now};

impl Control {
    /// Requests that a backup be recorded as the last one, unless it or a later one is already. The
    /// outcome is a [`ControlEffect::Changed`] with this ticket.
    pub fn record_backup(
        &mut self,
        now: Now,
        ticket: u64,
        backup: BackupRecord,
        timeout: Duration,
        out: &mut impl Extend<ControlEffect>,
    ) {
        self.cx.set_now(now);
        self.consensus.request(ticket, ChangeKind::Backup(backup), timeout, &mut self.cx);
        self.settle(out);
    }
}
