//! Whether the other members have reached this process. They respond on connections of their own,
//! so a node at a new address stays cut off for as long as DNS gives them the old one.

use super::Inspector;

impl Inspector<'_> {
    pub(crate) fn unreached_because(&self) -> Option<String> {
        let layout = self.topo.layout()?;
        let is_up = |id| self.publisher.published().is_none_or(|view| view.is_up(id));
        let members = self.topo.members;
        let mut peers = layout.members().iter().filter(|peer| peer.id != self.topo.me);
        let who = if peers.clone().any(|peer| members.has_responded(peer.id)) {
            // One peer is not enough, because it may be the next to stop.
            let peer = peers.find(|peer| is_up(peer.id) && !members.has_responded(peer.id))?;
            format!("{} has not", peer.name)
        } else if peers.any(|peer| layout.share(peer.id) > 0) {
            "no other member has".to_owned()
        } else {
            return None;
        };
        Some(format!(
            "{who} reached this node since it started; if that lasts, check that the others run, \
             can connect to {}, and have the same cluster key",
            members.own_address()
        ))
    }
}
