//! What the certificates that this crate issues contain.
//!
//! They have the key usages and key identifiers that strict verifiers demand, such as Python 3.13.

use kvorum_tls_client::internal::server_name;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, KeyPair, KeyUsagePurpose,
    SanType,
};
use rustls::pki_types::ServerName;

use crate::Error;

/// A CA whose name ends in a digest of its public key, so that two CAs in one file differ by name.
pub(crate) fn authority(name: &str, key: &KeyPair) -> CertificateParams {
    let digest = blake3::hash(key.public_key_raw()).to_hex();
    let mut params = named(&format!("{name} {}", &digest[..16]));
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

/// A node, which is a server to clients and both server and client to peers. Its common name has a
/// space, so that it cannot be taken for a user's.
pub(crate) fn node() -> CertificateParams {
    let mut params = end_entity("Kvorum node");
    params.extended_key_usages = vec![ServerAuth, ClientAuth];
    params
}

pub(super) fn client(user: &str) -> Result<CertificateParams, Error> {
    // The name becomes part of two file names.
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.@".contains(c);
    if !(1..=64).contains(&user.len()) || !user.chars().all(is_allowed) {
        return Err(Error::InvalidArgument(format!(
            "{user:?} is not a user name; use 1 to 64 letters, digits, '-', '_', '.' and '@'"
        )));
    }
    let mut params = end_entity(user);
    params.extended_key_usages = vec![ClientAuth];
    Ok(params)
}

pub(super) fn host(host: &str) -> Result<SanType, Error> {
    let invalid = || {
        Error::InvalidArgument(format!(
            "{host:?} is neither a host name nor an IP address; give it without scheme and port, \
             such as db1.example, *.db.example or 10.0.0.5"
        ))
    };
    let wildcard_base = host.strip_prefix("*.");
    match server_name(wildcard_base.unwrap_or(host)).ok_or_else(invalid)? {
        ServerName::IpAddress(address) if wildcard_base.is_none() => {
            Ok(SanType::IpAddress(address.into()))
        }
        ServerName::DnsName(_) if !host.starts_with('[') => {
            let name = host.trim_end_matches('.').to_ascii_lowercase();
            name.try_into().map(SanType::DnsName).map_err(|_| invalid())
        }
        _ => Err(invalid()),
    }
}

fn end_entity(common_name: &str) -> CertificateParams {
    let mut params = named(common_name);
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.use_authority_key_identifier_extension = true;
    params
}

fn named(common_name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params
}
