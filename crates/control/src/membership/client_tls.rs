//! The gossip entry by which a member offers TLS to clients, and names the clients that requiring
//! it would shut out. The value is text: their number, then the first addresses.

use core::net::IpAddr;

use kvorum_record::NodeId;

use super::Membership;

/// The key of the entry, which is absent on a node without a certificate.
pub(super) const KEY: &str = "client-tls";
/// The most addresses that the entry names.
const MAX_ADDRESSES: usize = 5;

/// The addresses from which a member has recently served anonymous or unencrypted requests.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct InsecureClients {
    pub(crate) count: usize,
    /// The first few.
    pub(crate) addresses: Vec<IpAddr>,
}

impl Membership {
    /// Announces that this process has a certificate, and which insecure clients it has.
    pub(crate) fn offer_client_tls(&mut self, insecure: &[IpAddr]) {
        let mut words = vec![insecure.len().to_string()];
        words.extend(insecure.iter().take(MAX_ADDRESSES).map(IpAddr::to_string));
        let value = words.join(" ").into_bytes();
        self.gossip.set(KEY, value).expect("the entry is within gossip's size limits");
    }

    /// The insecure clients of a member; `None` if it has not announced a certificate.
    pub(crate) fn insecure_clients(&self, id: NodeId) -> Option<InsecureClients> {
        let member = self.gossip.member(&id)?;
        let mut words = core::str::from_utf8(member.record().get(KEY)?).ok()?.split(' ');
        let count = words.next()?.parse().ok()?;
        let addresses = words.filter_map(|word| word.parse().ok());
        Some(InsecureClients {
            count,
            addresses: addresses.take(count.min(MAX_ADDRESSES)).collect(),
        })
    }
}
