//! Death certificates, which keep stale records from resurrecting forgotten members.
//! `gossip/round.rs` decides when to forget a member.

use alloc::collections::BTreeMap;

use crate::member::Incarnation;

/// A death certificate (Demers et al. 1987, section 2) for each forgotten member.
///
/// Nodes forget a member at different times, and some never do. A certificate is therefore renewed
/// while the old record is still being gossiped. A node that receives gossip about a dead member,
/// or a message from it, also publishes the certificate as a suspicion. This informs the sender,
/// which may be the member itself.
#[derive(Clone, Debug)]
pub(crate) struct ZombieGuard<I> {
    certificates: BTreeMap<I, Certificate>,
    /// The TTL of a certificate, in microseconds.
    ttl: u64,
}

#[derive(Clone, Debug)]
struct Certificate {
    incarnation: Incarnation,
    /// The member was down. Otherwise it left, which its record already shows.
    down: bool,
    /// This node publishes the certificate as a suspicion.
    accused: bool,
    expires: u64,
}

impl<I: Ord> ZombieGuard<I> {
    pub(crate) fn new(ttl: u64) -> Self {
        Self { certificates: BTreeMap::new(), ttl }
    }

    /// Issues a certificate that rejects `id` up to this incarnation.
    pub(crate) fn issue(&mut self, id: I, incarnation: Incarnation, down: bool, now: u64) {
        let expires = now.saturating_add(self.ttl);
        self.certificates.insert(id, Certificate { incarnation, down, accused: false, expires });
    }

    /// Whether a certificate rejects this record; if so, renews the certificate. A member that is
    /// in fact alive returns with a higher incarnation.
    pub(crate) fn rejects(&mut self, id: &I, incarnation: Incarnation, now: u64) -> bool {
        match self.certificates.get_mut(id) {
            Some(certificate) if incarnation <= certificate.incarnation => {
                certificate.expires = now.saturating_add(self.ttl);
                true
            }
            _ => false,
        }
    }

    /// Publishes the certificate of a forgotten member that was down. Returns false if there is
    /// none or it was already published.
    pub(crate) fn accuse(&mut self, id: &I) -> bool {
        let certificate = self.certificates.get_mut(id).filter(|it| it.down && !it.accused);
        certificate.map(|it| it.accused = true).is_some()
    }

    /// Drops the certificate of a member that has rejoined. Returns whether it was published.
    pub(crate) fn release(&mut self, id: &I) -> bool {
        self.certificates.remove(id).is_some_and(|it| it.accused)
    }

    /// Drops expired certificates. Returns whether any of them was published.
    pub(crate) fn expire(&mut self, now: u64) -> bool {
        let before = self.accused().count();
        self.certificates.retain(|_, it| it.expires > now);
        self.accused().count() < before
    }

    /// Iterates over the published certificates.
    pub(crate) fn accused(&self) -> impl Iterator<Item = (&I, Incarnation)> {
        let accused = self.certificates.iter().filter(|(_, it)| it.accused);
        accused.map(|(id, it)| (id, it.incarnation))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000_000;

    #[test]
    fn a_certificate_is_renewed_while_the_old_record_circulates() {
        let mut guard = ZombieGuard::new(HOUR);
        guard.issue('x', Incarnation(3), true, HOUR);
        guard.expire(HOUR * 2 - 1);
        assert!(guard.rejects(&'x', Incarnation(3), HOUR * 3 / 2));
        guard.expire(HOUR * 2);
        assert!(guard.rejects(&'x', Incarnation(2), HOUR * 3 / 2), "renewed half an hour ago");
        guard.expire(HOUR * 5 / 2);
        assert!(!guard.rejects(&'x', Incarnation(3), HOUR * 5 / 2));
    }

    #[test]
    fn a_new_incarnation_is_not_rejected() {
        let mut guard = ZombieGuard::new(HOUR);
        guard.issue('x', Incarnation(3), true, HOUR);
        assert!(!guard.rejects(&'x', Incarnation(4), HOUR));
        assert!(!guard.rejects(&'y', Incarnation(0), HOUR));
        assert!(!guard.release(&'x'), "the certificate was not published");
        assert!(!guard.rejects(&'x', Incarnation(1), HOUR));
    }

    #[test]
    fn certificates_are_published_on_demand_and_only_for_down_members() {
        let mut guard = ZombieGuard::new(HOUR);
        guard.issue('x', Incarnation(3), true, HOUR);
        guard.issue('y', Incarnation(5), false, HOUR);
        assert_eq!(guard.accused().count(), 0);
        assert!(
            guard.accuse(&'x') && !guard.accuse(&'x') && !guard.accuse(&'y') && !guard.accuse(&'z')
        );
        assert!(guard.accused().eq([(&'x', Incarnation(3))]));
        assert!(!guard.expire(HOUR) && guard.expire(HOUR * 2));
        guard.issue('x', Incarnation(3), true, HOUR);
        guard.accuse(&'x');
        assert!(guard.release(&'x'));
    }
}
