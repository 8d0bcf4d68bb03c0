//! Whether the members reach this process, and each other. They respond on connections of their
//! own, so a node at a new address stays cut off for as long as DNS gives them the old one.

use super::Inspector;
use crate::{Problem, ProblemKind, compare_names};

/// The most links that a message names.
const LINKS_SHOWN: usize = 5;

impl Inspector<'_> {
    /// The links between live members that either end reports as cut.
    pub(super) fn cut_links(&self) -> Option<Problem> {
        let members = self.topo.members;
        let mut links = Vec::new();
        for (member, _) in members.iter().filter(|(member, _)| member.state().is_live()) {
            let peers = members.cut_off_from(*member.id());
            for peer in peers.into_iter().filter(|peer| members.is_live(*peer)) {
                let mut ends = [members.name_of(*member.id()), members.name_of(peer)];
                ends.sort_by(|a, b| compare_names(a, b));
                links.push(ends);
            }
        }
        links.sort_by(|a, b| compare_names(&a[0], &b[0]).then(compare_names(&a[1], &b[1])));
        links.dedup();
        let shown = links.iter().take(LINKS_SHOWN);
        let between: Vec<_> = shown.map(|[a, b]| format!("between {a} and {b}")).collect();
        let between = between.join(", ");
        let cut = match links.len() {
            0 => return None,
            1 => format!("the link {between} is cut"),
            count if count <= LINKS_SHOWN => format!("the links {between} are cut"),
            _ => format!("the links {between} and others are cut"),
        };
        let message = format!("{cut}: check the network, and the firewalls of the peer ports");
        Some(Problem::new(ProblemKind::LinkCut, None, message))
    }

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
