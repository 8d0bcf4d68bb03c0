//! Detects nodes that advertise the same address, usually because a settings file was copied.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use super::Inspector;
use crate::{Problem, ProblemKind};

impl Inspector<'_> {
    /// Messages for a shared peer address reach only one of the nodes.
    pub(crate) fn duplicate_peer_addresses(&self) -> Vec<Problem> {
        let live = self.topo.members.iter().filter(|(member, _)| member.state().is_live());
        let nodes = live.map(|(member, meta)| (member.address().to_string(), &*meta.name));
        let problem = |(address, names)| {
            let message = format!(
                "{names} advertise the same peer address {address}, so only one of them receives \
                 messages: restart the other with its own --peer-advertise"
            );
            Problem::new(ProblemKind::DuplicateAddress, None, message)
        };
        shared(nodes).map(problem).collect()
    }

    /// A shared client address is only a warning, because it may belong to a load balancer.
    pub(crate) fn client_address_warnings(&self) -> Vec<String> {
        let live = self.topo.members.iter().filter(|(member, meta)| {
            // Nodes on different machines may each serve local clients on the same loopback port.
            let is_local_only = is_loopback(&meta.client) && !is_loopback(member.address());
            member.state().is_live() && !is_local_only
        });
        let warning = |(address, names)| {
            format!(
                "{names} advertise the same client address {address}, so clients cannot choose \
                 between them: unless it is a load balancer, give each its own --advertise"
            )
        };
        shared(live.map(|(_, meta)| (meta.client.to_string(), &*meta.name))).map(warning).collect()
    }
}

fn is_loopback(address: &str) -> bool {
    address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback())
}

/// The addresses that nodes of different names share, each with those names.
fn shared<'a>(
    nodes: impl Iterator<Item = (String, &'a str)>,
) -> impl Iterator<Item = (String, String)> {
    let mut names: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (address, name) in nodes.filter(|(address, name)| !address.is_empty() && !name.is_empty()) {
        names.entry(address).or_default().push(name);
    }
    names.into_iter().filter_map(|(address, mut names)| {
        names.sort_by(|a, b| crate::compare_names(a, b));
        names.dedup();
        (names.len() > 1).then(|| (address, names.join(" and ")))
    })
}
