//! Spreads keys over the ranges of a keyspace, wherever its boundaries are, so that transactions
//! cross journals.

use bytes::Bytes;
use kvorum_client::Client;

use crate::{Error, Observer};

/// Leaves room for the rest of a key, and for a list, under the lowest size limit of an entry.
const MAX_LEAD_BYTES: usize = 256;

/// For each range in use, the *lead*: the bytes that put a key into it when they precede its name.
#[derive(Debug, Default)]
pub(in crate::verify) struct Spread {
    leads: Vec<Bytes>,
}

impl Spread {
    /// For names that start with `prefix`. Unless the keyspace has ranges, they stay as they are.
    pub(in crate::verify) async fn over_ranges(
        client: &Client,
        keyspace: &str,
        prefix: &str,
        observer: &dyn Observer,
    ) -> Result<Spread, Error> {
        // Without the ranges, a clean verdict would say nothing about transactions across them.
        let listed = client.admin().keyspaces().await;
        let listed = listed.map_err(|error| Error::client("list the keyspaces", &error))?;
        let found = listed.keyspaces.into_iter().find(|found| found.name == keyspace);
        let ranges = found.map_or_default(|found| found.ranges);
        let leads: Vec<_> = ranges
            .iter()
            .filter_map(|range| lead(&range.from, range.to.as_deref(), prefix.as_bytes()))
            .collect();
        if !ranges.is_empty() && leads.len() < 2 {
            observer.warn(&format!(
                "no transaction will cross ranges, because {keyspace} has no two that can hold the \
                 keys; create a keyspace with --split-at m"
            ));
        }
        Ok(Spread { leads })
    }

    /// The key for a name. Consecutive numbers get consecutive ranges.
    pub(in crate::verify) fn place(&self, number: usize, name: &str) -> Bytes {
        if self.leads.is_empty() {
            return Bytes::copy_from_slice(name.as_bytes());
        }
        [&self.leads[number % self.leads.len()][..], name.as_bytes()].concat().into()
    }
}

/// The lead that puts all names with `prefix` between `from` and `to`, if the range has room.
fn lead(from: &[u8], to: Option<&[u8]>, prefix: &[u8]) -> Option<Bytes> {
    // The last two sort before the rest of most upper bounds that begin with `from`.
    let candidates = [Vec::new(), from.to_vec(), [from, b"!"].concat(), [from, b"\0"].concat()];
    let fits = |lead: &Vec<u8>| {
        let shared = [lead, prefix].concat();
        let is_below_end = to.is_none_or(|to| shared[..] < *to && !to.starts_with(&shared));
        lead.len() <= MAX_LEAD_BYTES && shared[..] >= *from && is_below_end
    };
    candidates.into_iter().find(fits).map(Bytes::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lead_puts_all_names_into_its_range() {
        let of =
            |from: &str, to: Option<&str>| lead(from.as_bytes(), to.map(str::as_bytes), b"kv/");
        assert_eq!(of("", None).unwrap(), "");
        assert_eq!(of("g", Some("p")).unwrap(), "");
        assert_eq!(of("p", None).unwrap(), "p");
        assert_eq!(of("", Some("g")).unwrap(), "!");
        assert_eq!(of("", Some("kv/5")).unwrap(), "!");
        assert_eq!(of("a", Some("a!")).unwrap(), "a\0");
        assert_eq!(of("a", Some("a\0")), None);
    }
}
