//! Applies the trust that is in force to an inbound peer connection: when a stream opens, and
//! whenever the trust changes while it lasts.

use kvorum_wire::v1;

use crate::net::remote::Remote;
use crate::peer::credentials::PeerCredentials;
use crate::peer::rejection::Rejection;
use crate::peer::seal::Seal;
use crate::peer::task::Task;
use crate::peer::trust::Trust;

/// Closes the connection once its peer is no longer trusted. The stream must keep it. A node
/// without credentials needs none.
type Watcher = Option<Task<()>>;

#[derive(Clone)]
pub(super) struct Guard {
    remote: Remote,
    credentials: PeerCredentials,
}

impl Guard {
    pub(super) fn new(remote: Remote, credentials: PeerCredentials) -> Self {
        Self { remote, credentials }
    }

    /// The caller's socket address, for the log.
    pub(super) fn address(&self) -> String {
        self.remote.address().map(|address| address.to_string()).unwrap_or_default()
    }

    /// Admits a control stream. Without TLS, each of its frames has to pass [`Self::check_frame`];
    /// the first also names the sender for the log.
    pub(super) fn admit_control(&self) -> Result<Watcher, Rejection> {
        if self.remote.is_encrypted() {
            return self.admit_certificate();
        }
        if self.credentials.trust().requires_tls() {
            return Ok(None);
        }
        let credentials = self.credentials.clone();
        Ok(self.close_after(async move { credentials.wait_until(Trust::requires_tls).await }))
    }

    pub(super) fn check_frame(&self, sealed: &v1::SealedFrame) -> Result<(), Rejection> {
        if !self.remote.is_encrypted() {
            self.credentials.trust().check_plaintext(|seal| seal.check_frame(sealed))?;
            self.remote.mark_authenticated();
        }
        Ok(())
    }

    /// Admits a data stream. `check_mac` verifies the MAC in its metadata.
    pub(super) fn admit_lane(
        &self,
        check_mac: impl Fn(&Seal) -> Result<(), Rejection> + Send + Sync + 'static,
    ) -> Result<Watcher, Rejection> {
        if self.remote.is_encrypted() {
            return self.admit_certificate();
        }
        self.credentials.trust().check_plaintext(&check_mac)?;
        self.remote.mark_authenticated();
        let credentials = self.credentials.clone();
        Ok(self.close_after(async move {
            credentials.wait_until(|trust| trust.check_plaintext(&check_mac).is_err()).await;
        }))
    }

    fn admit_certificate(&self) -> Result<Watcher, Rejection> {
        self.credentials.trust().check_chain(self.remote.certificates())?;
        self.remote.mark_authenticated();
        let Self { remote, credentials } = self.clone();
        Ok(self.close_after(async move { credentials.distrusted(remote.certificates()).await }))
    }

    fn close_after(&self, event: impl Future<Output = ()> + Send + 'static) -> Watcher {
        let (remote, address) = (self.remote.clone(), self.address());
        self.credentials.is_configured().then(|| {
            Task::spawn(async move {
                event.await;
                let why = match remote.is_encrypted() {
                    true => "its key or CA is no longer trusted",
                    false => "it has no TLS, and is no longer accepted without",
                };
                tracing::info!(address, "closing a peer connection: {why}");
                remote.close();
            })
        })
    }
}
