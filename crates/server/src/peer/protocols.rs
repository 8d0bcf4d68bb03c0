//! Checks peer protocol compatibility. Rolling upgrades work because every node uses the cluster's
//! protocol version, and the cluster adopts a newer one only when all members support it.

use std::ops::RangeInclusive;

/// This node's peer protocol versions.
#[derive(Debug)]
pub(crate) struct Protocols {
    /// The supported versions.
    pub(crate) known: RangeInclusive<u32>,
    /// The version that the cluster uses, once this node has joined one.
    pub(crate) in_use: Option<u32>,
}

impl Protocols {
    /// Checks whether a peer that supports these versions is compatible.
    ///
    /// # Errors
    /// The peer is incompatible. The message is meant for the peer's operator.
    pub(crate) fn check(&self, theirs: &RangeInclusive<u64>) -> Result<(), String> {
        let (oldest, newest) = (u64::from(*self.known.start()), u64::from(*self.known.end()));
        let needed = match self.in_use.map(u64::from) {
            // A caller that still speaks the outdated protocol would serve data with it, and expect
            // this node to take part. Only those that wait for the switch too are accepted.
            Some(in_use) if in_use < oldest && *theirs.start() < oldest => {
                return Err(format!(
                    "this node does not speak the cluster's peer protocol {in_use}: stop all nodes \
                     and start them with the new version, or upgrade to 0.3.0 first"
                ));
            }
            Some(in_use) if in_use >= oldest => in_use..=in_use,
            _ => oldest..=newest,
        };
        if *theirs.end() < *needed.start() {
            return Err(format!(
                "this node speaks peer protocol {}, the caller only {}: start a newer kvnode there",
                needed.start(),
                theirs.end()
            ));
        }
        if *theirs.start() > *needed.end() {
            return Err(format!(
                "this node speaks peer protocol {}, the caller only {} and newer: start a newer \
                 kvnode here first",
                needed.end(),
                theirs.start()
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peers_must_support_the_cluster_protocol() {
        let check = |in_use, theirs| Protocols { known: 7..=8, in_use }.check(&theirs);
        assert_eq!(check(Some(7), 7..=7), Ok(()));
        assert_eq!(check(Some(7), 7..=9), Ok(()));
        assert_eq!(check(None, 8..=9), Ok(()), "without a cluster, any common version is accepted");
        assert!(check(Some(8), 7..=7).unwrap_err().contains("newer kvnode there"));
        assert!(check(None, 6..=6).unwrap_err().contains("peer protocol 7, the caller only 6"));
        assert!(check(Some(7), 8..=9).unwrap_err().contains("newer kvnode here"));
    }

    #[test]
    fn under_an_outdated_state_only_peers_that_cannot_speak_it_are_accepted() {
        let check = |theirs| Protocols { known: 15..=16, in_use: Some(14) }.check(&theirs);
        assert_eq!(check(15..=16), Ok(()));
        assert_eq!(check(15..=17), Ok(()));
        for older in [7..=14, 7..=15] {
            assert!(check(older).unwrap_err().contains("stop all nodes"));
        }
    }
}
