//! The settings for protected mode, TLS and the audit log, and the combinations of them that make
//! sense. Only paths are checked here. The files are read when the node starts, and while it runs.

use std::path::PathBuf;

use super::error::{Result, invalid};
use super::layers::Settings;
use super::validate::{path, switch};

/// The settings for protected mode, TLS and the audit log. The default has only protected mode.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecuritySettings {
    /// Whether other machines need a credential.
    pub protection: Protection,
    /// The certificate of the client, HTTP and Redis ports.
    pub tls: Option<CertificateSource>,
    /// The CA whose client certificates identify users.
    pub tls_client_ca: Option<PathBuf>,
    /// The operator's own certificate for traffic between nodes.
    pub peer_tls: Option<PeerTlsFiles>,
    /// Whether messages to other data centres are compressed even if they are encrypted.
    pub compresses_over_tls: bool,
    /// The file to which audit records are appended.
    pub audit_log: Option<PathBuf>,
}

/// How a node treats other machines that present no credential.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Protection {
    /// Protected mode: `anonymous` is an admin only from loopback, and a peer port beyond loopback
    /// needs a cluster key or a peer certificate.
    #[default]
    Protected,
    /// `--open`: other machines are treated like this one.
    Open,
}

/// Where a certificate and its private key are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CertificateSource {
    /// A directory, with the file names of `kvctl cert create`, cert-manager or certbot.
    Dir(PathBuf),
    /// Two PEM files, or the same file twice.
    Files {
        /// The certificate, with any intermediates.
        cert: PathBuf,
        /// Its private key.
        key: PathBuf,
    },
}

/// The PEM files for mutual TLS between nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerTlsFiles {
    /// This node's certificate, with any intermediates.
    pub cert: PathBuf,
    /// Its private key.
    pub key: PathBuf,
    /// The CAs that issue the certificates of nodes.
    pub ca: PathBuf,
}

pub(super) fn parse(settings: &Settings) -> Result<SecuritySettings> {
    let tls = certificate(settings)?;
    let tls_client_ca = path(settings, "tls-client-ca")?;
    if let (None, Some(origin)) = (&tls, settings.origin("tls-client-ca")) {
        return Err(invalid!(
            "{origin}: client certificates need TLS; also set --tls-dir, or --tls-cert and \
             --tls-key"
        ));
    }
    let peer_tls = together(settings, ["peer-tls-cert", "peer-tls-key", "peer-tls-ca"])?
        .map(|[cert, key, ca]| PeerTlsFiles { cert, key, ca });
    let audit_log = path(settings, "audit-log")?;
    let protection =
        if switch(settings, "open")? { Protection::Open } else { Protection::Protected };
    let compresses_over_tls = switch(settings, "compress-over-tls")?;
    Ok(SecuritySettings {
        protection,
        tls,
        tls_client_ca,
        peer_tls,
        compresses_over_tls,
        audit_log,
    })
}

fn certificate(settings: &Settings) -> Result<Option<CertificateSource>> {
    const FILES: [&str; 2] = ["tls-cert", "tls-key"];
    let Some(dir) = path(settings, "tls-dir")? else {
        let files = together(settings, FILES)?;
        return Ok(files.map(|[cert, key]| CertificateSource::Files { cert, key }));
    };
    match settings.origin("tls-dir").zip(FILES.iter().find_map(|key| settings.origin(key))) {
        Some((origin, other)) => Err(invalid!(
            "{origin}: conflicts with {other}; set either --tls-dir, or --tls-cert and --tls-key"
        )),
        None => Ok(Some(CertificateSource::Dir(dir))),
    }
}

/// Parses paths of which either all or none must be set.
fn together<const N: usize>(settings: &Settings, keys: [&str; N]) -> Result<Option<[PathBuf; N]>> {
    let (mut paths, mut missing) = (Vec::new(), Vec::new());
    for key in keys {
        match path(settings, key)? {
            Some(path) => paths.push(path),
            None => missing.push(format!("--{key}")),
        }
    }
    let Some(origin) = keys.iter().find_map(|key| settings.origin(key)) else { return Ok(None) };
    let incomplete = |_| invalid!("{origin}: also set {}", missing.join(" and "));
    paths.try_into().map(Some).map_err(incomplete)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layers::Source;

    /// Sets each key to a path with the same name.
    fn with(keys: &[&str]) -> Result<SecuritySettings> {
        let mut settings = Settings::default();
        keys.iter().for_each(|key| settings.insert(key, *key, Source::Flag));
        settings.validate().map(|validated| validated.security)
    }

    #[test]
    fn each_path_reaches_its_field() {
        assert_eq!(with(&[]).unwrap(), SecuritySettings::default());
        assert_eq!(with(&["tls-dir"]).unwrap().tls, Some(CertificateSource::Dir("tls-dir".into())));
        let clients = ["tls-cert", "tls-key", "tls-client-ca"];
        let peers = ["peer-tls-cert", "peer-tls-key", "peer-tls-ca"];
        let [cert, key, ca] = peers.map(PathBuf::from);
        let expected = SecuritySettings {
            protection: Protection::Protected,
            tls: Some(CertificateSource::Files { cert: "tls-cert".into(), key: "tls-key".into() }),
            tls_client_ca: Some("tls-client-ca".into()),
            peer_tls: Some(PeerTlsFiles { cert, key, ca }),
            compresses_over_tls: false,
            audit_log: Some("audit-log".into()),
        };
        assert_eq!(with(&[&clients[..], &peers, &["audit-log"]].concat()).unwrap(), expected);
    }

    #[test]
    fn an_incomplete_or_conflicting_combination_names_the_remedy() {
        for (keys, start) in [
            (&["tls-cert"][..], "flag --tls-cert: also set --tls-key"),
            (&["tls-key"], "flag --tls-key: also set --tls-cert"),
            (&["tls-dir", "tls-key"], "flag --tls-dir: conflicts with flag --tls-key; set either"),
            (&["tls-client-ca"], "flag --tls-client-ca: client certificates need TLS; also set"),
            (&["peer-tls-ca"], "flag --peer-tls-ca: also set --peer-tls-cert and --peer-tls-key"),
            (&["peer-tls-cert", "peer-tls-key"], "flag --peer-tls-cert: also set --peer-tls-ca"),
        ] {
            let message = with(keys).unwrap_err().to_string();
            assert!(message.starts_with(start), "{message}");
        }
    }
}
