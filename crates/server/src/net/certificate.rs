//! The certificate of the ports for clients over time: it is read again when its files change,
//! and the operator is warned before clients start to refuse it.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use kvorum_tls::rustls::ServerConfig;
use kvorum_tls::{CertificateInfo, Protocol, Reload, ServerTls};

use crate::host::reload::Reloads;

/// The longest notice of expiry.
const MAX_NOTICE: Duration = Duration::from_secs(30 * 24 * 60 * 60);
/// Otherwise the notice is this fraction of the lifetime. cert-manager and certbot renew when a
/// third is left, so a renewal that works never causes a warning.
const NOTICE_DIVISOR: u32 = 5;
/// How often a lasting warning is logged.
const LOG_INTERVAL: Duration = Duration::from_secs(60 * 60);

/// Clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct ServerCertificate {
    tls: ServerTls,
    /// The host that this node advertises to clients.
    host: Arc<str>,
}

impl ServerCertificate {
    pub(crate) fn new(tls: ServerTls, advertised: &str) -> Self {
        let host = advertised.rsplit_once(':').map_or(advertised, |(host, _)| host);
        Self { tls, host: host.into() }
    }

    /// The configuration for the next handshake.
    pub(crate) fn config(&self, protocol: Protocol) -> Arc<ServerConfig> {
        Arc::clone(self.tls.acceptor(protocol).config())
    }

    pub(crate) fn expires(&self) -> SystemTime {
        self.tls.certificate().not_after()
    }

    /// Why clients refuse the certificate, or soon will.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut warnings = self.tls.warnings(&self.host);
        warnings.extend(expiry_warning(self.path(), &self.tls.certificate(), SystemTime::now()));
        warnings
    }

    /// Reloads the files and logs warnings, until it is dropped.
    pub(crate) async fn watch(self, mut reloads: Reloads) {
        let (mut logged, mut logged_at) = (Vec::new(), Instant::now());
        loop {
            if logged_at.elapsed() >= LOG_INTERVAL {
                (logged, logged_at) = (Vec::new(), Instant::now());
            }
            let warnings = self.warnings();
            for warning in warnings.iter().filter(|warning| !logged.contains(*warning)) {
                tracing::warn!("{warning}");
            }
            logged = warnings;
            reloads.next().await;
            self.reload().await;
        }
    }

    async fn reload(&self) {
        let tls = self.tls.clone();
        match tokio::task::spawn_blocking(move || tls.reload()).await {
            Ok(Reload::Replaced) => tracing::info!(
                "reloaded the certificate {}, which is valid until {}",
                self.path().display(),
                humantime::format_rfc3339_seconds(self.expires())
            ),
            Ok(Reload::Failed(error)) => tracing::warn!(
                "the previous certificate stays in use until the files are valid again: {error}"
            ),
            Ok(_) => {}
            Err(error) => tracing::error!("cannot reload the certificate: {error}"),
        }
    }

    fn path(&self) -> &Path {
        self.tls.files().cert()
    }
}

/// The warning about a certificate that is still valid, but not for long.
pub(crate) fn expiry_warning(
    path: &Path,
    certificate: &CertificateInfo,
    now: SystemTime,
) -> Option<String> {
    expires_soon(certificate.not_before(), certificate.not_after(), now).then(|| {
        format!(
            "the certificate {} expires at {}; replace the file, which needs no restart",
            path.display(),
            humantime::format_rfc3339_seconds(certificate.not_after())
        )
    })
}

fn expires_soon(not_before: SystemTime, not_after: SystemTime, now: SystemTime) -> bool {
    let lifetime = not_after.duration_since(not_before).unwrap_or_default();
    let notice = (lifetime / NOTICE_DIVISOR).min(MAX_NOTICE);
    not_after.duration_since(now).is_ok_and(|left| left <= notice)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_notice_is_a_fifth_of_the_lifetime_and_at_most_a_month() {
        let day = |number: u64| SystemTime::UNIX_EPOCH + Duration::from_secs(number * 24 * 60 * 60);
        for (lifetime, first_warning) in [(5, 4), (90, 72), (3650, 3620)] {
            let warns = |today| expires_soon(day(0), day(lifetime), day(today));
            assert!(!warns(first_warning - 1) && warns(first_warning), "{lifetime}");
            assert!(warns(lifetime) && !warns(lifetime + 1), "expiry has its own warning");
        }
    }
}
