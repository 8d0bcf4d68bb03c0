//! A [`Voucher`] as the metadata of a relayed call.

use kvorum_frontend::Origin;
use tonic::metadata::{MetadataMap, MetadataValue};

use crate::api::{Verified, Voucher};

const ADDRESS: &str = "kvorum-client-address";
const TRANSPORT: &str = "kvorum-client-transport";
/// The kind of the credential, a space, and the token's id or the user's name.
const CREDENTIAL: &str = "kvorum-client-credential-bin";

pub(super) fn encode(voucher: &Voucher) -> MetadataMap {
    let mut metadata = MetadataMap::new();
    if let Some(address) = voucher.origin.address {
        metadata.insert(ADDRESS, address.to_string().parse().expect("an address is ASCII"));
    }
    let transport = if voucher.origin.is_encrypted { "tls" } else { "plaintext" };
    metadata.insert(TRANSPORT, MetadataValue::from_static(transport));
    let credential = match &voucher.credential {
        Verified::None => "none".to_owned(),
        Verified::Token(id) => format!("token {id}"),
        Verified::ClusterKey(id) => format!("cluster-key {id}"),
        Verified::Certificate(user) => format!("certificate {user}"),
    };
    metadata.insert_bin(CREDENTIAL, MetadataValue::from_bytes(credential.as_bytes()));
    metadata
}

/// Returns `None` if a part is missing or malformed.
pub(super) fn decode(metadata: &MetadataMap) -> Option<Voucher> {
    let address = match metadata.get(ADDRESS) {
        Some(address) => Some(address.to_str().ok()?.parse().ok()?),
        None => None,
    };
    let is_encrypted = metadata.get(TRANSPORT)? == "tls";
    let bytes = metadata.get_bin(CREDENTIAL)?.to_bytes().ok()?;
    let text = str::from_utf8(&bytes).ok()?;
    let credential = match text.split_once(' ') {
        None if text == "none" => Verified::None,
        Some(("token", id)) => Verified::Token(id.parse().ok()?),
        Some(("cluster-key", id)) => Verified::ClusterKey(id.parse().ok()?),
        Some(("certificate", user)) => Verified::Certificate(user.into()),
        _ => return None,
    };
    Some(Voucher { origin: Origin { address, is_encrypted }, credential })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_voucher_arrives_unchanged() {
        for (address, is_encrypted, credential) in [
            ("unknown", false, Verified::None),
            ("192.0.2.1:50000", true, Verified::Token(7.into())),
            ("[2001:db8::1]:1", false, Verified::ClusterKey(u64::MAX.into())),
            ("127.0.0.1:1", true, Verified::Certificate("ada@example.org".into())),
        ] {
            let address = address.parse().ok();
            let sent = Voucher { origin: Origin { address, is_encrypted }, credential };
            let Voucher { origin, credential } = decode(&encode(&sent)).unwrap();
            assert_eq!((origin.address, origin.is_encrypted), (address, is_encrypted));
            assert_eq!(credential, sent.credential);
        }
        assert!(decode(&MetadataMap::new()).is_none());
    }
}
