//! What a certificate says about itself. Nothing here verifies a signature.

use std::net::IpAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::ParsedCertificate;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate, X509Version};

/// The last second of the year 9999, beyond which neither X.509 nor RFC 3339 has dates.
const LAST_SECOND: u64 = 253_402_300_799;

/// The validity and the names of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateInfo {
    not_before: SystemTime,
    not_after: SystemTime,
    names: Vec<String>,
    common_name: Option<String>,
    #[doc(hidden)]
    pub der: CertificateDer<'static>,
    /// The DER of the subject public key info.
    pub(crate) public_key: Vec<u8>,
    pub(crate) is_version_3: bool,
    #[doc(hidden)]
    pub is_ca: bool,
    #[doc(hidden)]
    pub allows_server_use: bool,
    pub(crate) allows_client_use: bool,
}

impl CertificateInfo {
    #[doc(hidden)]
    pub fn parse(der: &CertificateDer<'_>) -> Option<Self> {
        let (_, parsed) = X509Certificate::from_der(der).ok()?;
        let names = parsed.subject_alternative_name().ok()?;
        let names = names.iter().flat_map(|names| &names.value.general_names);
        let usage = parsed.extended_key_usage().ok()?;
        // A subject with several common names is ambiguous, so it names nobody.
        let common_name = match parsed.subject().iter_common_name().collect::<Vec<_>>()[..] {
            [only] => only.as_str().ok().map(str::to_owned),
            _ => None,
        };
        Some(Self {
            not_before: from_timestamp(parsed.validity().not_before.timestamp()),
            not_after: from_timestamp(parsed.validity().not_after.timestamp()),
            names: names.filter_map(host_name).collect(),
            common_name,
            der: der.clone().into_owned(),
            public_key: parsed.public_key().raw.to_vec(),
            is_version_3: parsed.version() == X509Version::V3,
            is_ca: parsed.is_ca(),
            allows_server_use: usage.as_ref().is_none_or(|usage| usage.value.server_auth),
            allows_client_use: usage.as_ref().is_none_or(|usage| usage.value.client_auth),
        })
    }

    /// When the certificate becomes valid.
    pub fn not_before(&self) -> SystemTime {
        self.not_before
    }

    /// When the certificate expires.
    pub fn not_after(&self) -> SystemTime {
        self.not_after
    }

    /// The host names and IP addresses among its subject alternative names.
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// The common name of its subject, if it has exactly one.
    pub fn common_name(&self) -> Option<&str> {
        self.common_name.as_deref()
    }

    /// Whether a client that connects to `host`, a name or an IP address, finds it among the
    /// certificate's names. Wildcards count.
    pub fn covers(&self, host: &str) -> bool {
        let (Some(name), Ok(parsed)) = (server_name(host), ParsedCertificate::try_from(&self.der))
        else {
            return false;
        };
        rustls::client::verify_server_name(&parsed, &name).is_ok()
    }

    #[doc(hidden)]
    pub fn allows_peer_use(&self) -> bool {
        self.allows_server_use && self.allows_client_use
    }

    /// Why the certificate is not valid at `now`, as the rest of a sentence about its file.
    #[doc(hidden)]
    pub fn validity_problem(&self, now: SystemTime) -> Option<String> {
        if now > self.not_after {
            Some(format!("expired at {}; renew it", format_time(self.not_after)))
        } else if now < self.not_before {
            Some(format!("is not valid before {}; check the clock", format_time(self.not_before)))
        } else {
            None
        }
    }
}

/// Parses a host name or an IP address, which may be in brackets as in a URL.
#[doc(hidden)]
pub fn server_name(host: &str) -> Option<ServerName<'static>> {
    let bare = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(host);
    ServerName::try_from(bare.to_owned()).ok()
}

pub(crate) fn format_time(time: SystemTime) -> String {
    let printable = time.clamp(UNIX_EPOCH, UNIX_EPOCH + Duration::from_secs(LAST_SECOND));
    humantime::format_rfc3339_seconds(printable).to_string()
}

fn from_timestamp(seconds: i64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(u64::try_from(seconds).unwrap_or(0).min(LAST_SECOND))
}

fn host_name(name: &GeneralName<'_>) -> Option<String> {
    match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
            address.ok().map(|address| address.to_string())
        }
        _ => None,
    }
}
