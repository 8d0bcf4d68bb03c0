//! Reads the key file and the peer certificate files again. While a file is invalid, as it may be
//! in the middle of a write, the previous credentials stay in use.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use kvorum_tls::{PeerTls, Reload};

use super::{Loaded, PeerCredentials, bytes_of};
use crate::host::reload::Reloads;
use crate::peer::cluster_key::ClusterKey;

/// How often a lasting warning is logged.
const LOG_INTERVAL: Duration = Duration::from_secs(60 * 60);

impl PeerCredentials {
    /// Reloads the files and logs warnings, until it is dropped.
    pub(crate) async fn watch(self, key_file: Option<PathBuf>, mut reloads: Reloads) {
        // A pipe, such as a shell's process substitution, can be read only once.
        let key_file = key_file.filter(|path| path.is_file());
        let (mut logged, mut logged_at) = (Vec::new(), Instant::now());
        let mut key_problem = None;
        loop {
            if logged_at.elapsed() >= LOG_INTERVAL {
                (logged, logged_at) = (Vec::new(), Instant::now());
            }
            let warnings: Vec<String> = self.warning().into_iter().chain(key_problem).collect();
            for warning in warnings.iter().filter(|warning| !logged.contains(*warning)) {
                tracing::warn!("{warning}");
            }
            logged = warnings;
            reloads.next().await;
            let (credentials, key_file) = (self.clone(), key_file.clone());
            let reloaded = tokio::task::spawn_blocking(move || {
                credentials.reload_certificate();
                credentials.reload_keys(&key_file?).err()
            });
            key_problem = reloaded.await.unwrap_or_default().map(|error| {
                format!("the previous cluster keys stay in use until the file is valid: {error}")
            });
        }
    }

    pub(in crate::peer) fn reload_keys(
        &self,
        path: &Path,
    ) -> Result<(), Box<dyn Error + Send + Sync>> {
        let (keys, warning) = ClusterKey::read_all(path)?;
        let own = self.trust().own;
        if keys == own.keys {
            return Ok(());
        }
        if let Some(tls) = own.tls.as_ref().filter(|_| !own.has_own_ca()) {
            tls.set_keys(&bytes_of(&keys))?;
        }
        let count = keys.len();
        self.publish(keys);
        tracing::info!(keys = count, "reloaded the cluster key file {}", path.display());
        warning.iter().for_each(|warning| tracing::warn!("{warning}"));
        Ok(())
    }

    fn reload_certificate(&self) {
        let own = self.trust().own;
        match own.tls.as_ref().map(PeerTls::reload) {
            Some(Reload::Replaced) => {
                self.publish(own.keys.clone());
                tracing::info!("reloaded the peer certificate and the CAs of --peer-tls-ca");
            }
            Some(Reload::Failed(error)) => tracing::warn!(
                "the previous peer certificate and CAs stay in use until the files are valid \
                 again: {error}"
            ),
            _ => {}
        }
    }

    /// Tells the connections of a change. The TLS configuration has been updated in place.
    fn publish(&self, keys: Vec<ClusterKey>) {
        self.trust.send_modify(|trust| {
            let (tls, certificate_file) =
                (trust.own.tls.clone(), trust.own.certificate_file.clone());
            trust.own = Arc::new(Loaded { keys, tls, certificate_file });
        });
        self.generation.fetch_add(1, Ordering::Release);
    }
}
