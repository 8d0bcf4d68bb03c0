//! The addresses behind seed host names, and which of them must vote in a bootstrap.
//!
//! A connection to a name reaches only one of its addresses, often the caller's own. So every
//! address is treated as a seed, unless the name is one node's advertised address.

use std::collections::BTreeMap;

use kvorum_cluster::Address;

use super::bootstrap::MAX_SEEDS;

/// The latest addresses of each seed name; none until the first lookup has succeeded.
#[derive(Debug, Default)]
pub(crate) struct SeedNames(BTreeMap<Address, Vec<Address>>);

impl SeedNames {
    /// The addresses of all names.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = &Address> {
        self.0.values().flatten()
    }

    pub(super) fn addresses_of(&self, name: &Address) -> impl Iterator<Item = &Address> {
        self.0.get(name).into_iter().flatten()
    }

    /// The addresses of `name` that have yet to respond, or the name itself if it is unresolved. A
    /// node listens on IPv4 or on IPv6, so a family in which no address responds is ignored.
    pub(crate) fn missing<'a>(
        &'a self,
        name: &'a Address,
        has_responded: impl Fn(&Address) -> bool,
    ) -> Vec<&'a Address> {
        let Some(addresses) = self.0.get(name) else { return Vec::new() };
        if addresses.is_empty() {
            return vec![name];
        }
        let is_ipv6 = |address: &Address| address.starts_with('[');
        let (responded, mut missing): (Vec<_>, Vec<_>) =
            addresses.iter().partition(|address| has_responded(address));
        if !responded.is_empty() {
            missing.retain(|address| responded.iter().any(|it| is_ipv6(it) == is_ipv6(address)));
        }
        missing
    }

    /// Registers a name whose first lookup is pending.
    pub(super) fn expect(&mut self, name: Address) {
        self.0.entry(name).or_default();
    }

    /// Replaces the addresses of a name, and returns those that are kept.
    pub(super) fn set(&mut self, name: Address, mut addresses: Vec<Address>) -> Vec<Address> {
        addresses.sort();
        addresses.dedup();
        addresses.truncate(MAX_SEEDS);
        self.0.insert(name, addresses.clone());
        addresses
    }
}
