//! The methods of [`Control`] that hold and finish an upgrade.

use kvorum_cluster::Now;

use super::{ChangeError, Control, ControlEffect, UpgradeHold};

impl Control {
    /// Keeps the cluster at its peer protocol, or lets it switch again. The decision is durable
    /// once the caller has saved [`Control::upgrade_hold`].
    ///
    /// # Errors
    /// The node has no cluster yet, or it is too late for a hold.
    pub fn hold_upgrade(
        &mut self,
        now: Now,
        is_held: bool,
        out: &mut impl Extend<ControlEffect>,
    ) -> Result<(), ChangeError> {
        self.cx.set_now(now);
        let Some(in_use) = self.protocol() else {
            let message = "this node has not joined a cluster yet; try again".to_owned();
            return Err(ChangeError::rejected(message));
        };
        let consent = self.members.consent_of(self.members.me());
        if is_held && consent > in_use {
            let message = format!(
                "the switch to peer protocol {consent} has begun, because all nodes support it; do \
                 not start an older version"
            );
            return Err(ChangeError::refused(message));
        }
        self.members.merge_hold(self.members.hold().next(is_held, now.unix_ms));
        self.settle(out);
        Ok(())
    }

    /// The latest decision that this node knows of. The caller must save it when it changes.
    #[must_use]
    pub fn upgrade_hold(&self) -> UpgradeHold {
        self.members.hold()
    }

    pub(super) fn settle_consent(&mut self) {
        let topo = self.topology();
        let Some(current) = topo.current() else { return };
        let supported = topo.possible_protocol(current);
        self.members.settle_consent(current.protocol, supported, &mut self.cx);
    }
}
