//! The metrics of certificates.

use std::time::UNIX_EPOCH;

use crate::engine::{Figure, Unit};
use crate::net::certificate::ServerCertificate;

pub(super) fn expiry(certificate: Option<&ServerCertificate>) -> Option<Figure> {
    let expires = certificate?.expires().duration_since(UNIX_EPOCH).unwrap_or_default();
    let help = "When the certificate that is in use expires, in Unix time";
    let figure = Figure::gauge("kvorum_certificate_expiry_timestamp", help, 0);
    Some(
        figure
            .with_unit(Unit::Seconds)
            .with_label("port", [("client".to_owned(), expires.as_secs())]),
    )
}
