//! Derives a CA from a cluster key, and issues a node's certificate from it.
//!
//! The derivation and the CA's name are part of the peer protocol: nodes of different versions must
//! arrive at the same public key and subject.

use std::sync::Arc;

use kvorum_tls_client::internal::{Identity, Roots};
use rcgen::{CertifiedIssuer, KeyPair, PKCS_ED25519};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::sign::CertifiedKey;

use crate::create::params;
use crate::{CertificateInfo, Error, PROVIDER};

const CONTEXT: &str = "kvorum 2026-12 peer certificate authority";

/// The PKCS#8 encoding of an Ed25519 key, up to its 32-byte seed (RFC 8410, section 7).
const PKCS8_PREFIX: [u8; 16] = [
    0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20,
];

/// A new identity from the CA of the first key, and the CAs of all keys.
///
/// The certificates keep rcgen's default validity, from 1975 to 4096, so clocks do not matter.
pub(crate) fn from_keys(keys: &[[u8; 32]]) -> Result<(Identity, Roots), Error> {
    let authorities = keys.iter().map(authority).collect::<Result<Vec<_>, _>>();
    let authorities = authorities.map_err(Error::library)?;
    let Some(issuer) = authorities.first() else {
        return Err(Error::InvalidArgument("peer TLS needs at least one cluster key".into()));
    };
    let key = KeyPair::generate_for(&PKCS_ED25519).map_err(Error::library)?;
    let certificate = params::node().signed_by(&key, issuer).map_err(Error::library)?;
    let leaf = CertificateInfo::parse(certificate.der()).expect("rcgen writes valid certificates");
    let certified = CertifiedKey::from_der(vec![certificate.into()], key.into(), &PROVIDER);
    let identity = Identity { certified: Arc::new(certified.map_err(Error::library)?), leaf };
    let roots = Roots::new(authorities.iter().map(|each| each.der().clone()).collect());
    Ok((identity, roots.map_err(Error::library)?))
}

fn authority(cluster_key: &[u8; 32]) -> Result<CertifiedIssuer<'static, KeyPair>, rcgen::Error> {
    let seed = blake3::derive_key(CONTEXT, cluster_key);
    let pkcs8 = PrivatePkcs8KeyDer::from([&PKCS8_PREFIX[..], &seed].concat());
    let key = KeyPair::from_pkcs8_der_and_sign_algo(&pkcs8, &PKCS_ED25519)?;
    CertifiedIssuer::self_signed(params::authority("Kvorum peer CA", &key), key)
}
