//! The metrics of certificates, and of TLS between nodes.

use std::time::UNIX_EPOCH;

use crate::net::certificate::ServerCertificate;
use crate::peer::credentials::PeerCredentials;
use kvorum_engine::{Figure, Unit};

pub(super) fn expiry(
    certificate: Option<&ServerCertificate>,
    peers: &PeerCredentials,
) -> Option<Figure> {
    let peer = peers.certificate().map(|(certificate, _)| certificate.not_after());
    let series: Vec<_> = [("client", certificate.map(ServerCertificate::expires)), ("peer", peer)]
        .into_iter()
        .filter_map(|(port, expires)| {
            let expires = expires?.duration_since(UNIX_EPOCH).unwrap_or_default();
            Some((port.to_owned(), expires.as_secs()))
        })
        .collect();
    let help = "When the certificate that is in use expires, in Unix time";
    let figure = Figure::gauge("kvorum_certificate_expiry_timestamp", help, 0);
    (!series.is_empty()).then(|| figure.with_unit(Unit::Seconds).with_label("port", series))
}

pub(super) fn peer_tls_required(peers: &PeerCredentials) -> Figure {
    let help = "1 if the cluster has agreed to require TLS between its nodes";
    Figure::gauge("kvorum_peer_tls_required", help, peers.trust().requires_tls().into())
}
