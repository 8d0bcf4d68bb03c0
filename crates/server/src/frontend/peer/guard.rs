//! Applies the trust that is in force to an inbound peer connection: when a stream opens, and
//! whenever the trust changes while it lasts.

use kvorum_frontend::remote::Remote;
use tokio::sync::Semaphore;

use crate::peer::credentials::PeerCredentials;
use crate::peer::rejection::Rejection;
use crate::peer::task::Task;
use crate::peer::trust::Trust;

/// Once TLS is required, a plaintext control stream is read only to tell its sender why it is
/// rejected. Each can make the node buffer a whole message, so few are read at a time.
const MAX_DOOMED_STREAMS: usize = 8;
static DOOMED_STREAMS: Semaphore = Semaphore::const_new(MAX_DOOMED_STREAMS);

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
        self.remote.address().map_or_default(|address| address.to_string())
    }

    /// Admits a control stream. Without TLS, each of its frames has to pass [`Self::check_frame`];
    /// the first also names the sender for the log.
    pub(super) fn admit_control(&self) -> Result<Watcher, Rejection> {
        if self.remote.is_encrypted() {
            return self.admit_certificate();
        }
        if self.credentials.trust().requires_tls() {
            let permit = DOOMED_STREAMS.try_acquire().map_err(|_| Rejection::Unsealed)?;
            return Ok(Some(Task::spawn(async move {
                let _lives_with_the_stream = permit;
                std::future::pending::<()>().await;
            })));
        }
        let credentials = self.credentials.clone();
        Ok(self.close_after(async move { credentials.wait_until(Trust::requires_tls).await }))
    }

    pub(super) fn check_frame(&self) -> Result<(), Rejection> {
        if !self.remote.is_encrypted() {
            self.credentials.trust().check_plaintext()?;
            self.remote.mark_authenticated();
        }
        Ok(())
    }

    /// Admits a data stream.
    pub(super) fn admit_lane(&self) -> Result<Watcher, Rejection> {
        if self.remote.is_encrypted() {
            return self.admit_certificate();
        }
        self.credentials.trust().check_plaintext()?;
        self.remote.mark_authenticated();
        let credentials = self.credentials.clone();
        Ok(self.close_after(async move {
            credentials.wait_until(|trust| !trust.is_open()).await;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn few_plaintext_control_streams_are_read_once_tls_is_required() {
        let guard =
            Guard::new(Remote::detached(None, false, None), PeerCredentials::requiring_tls());
        let mut streams: Vec<_> =
            (0..MAX_DOOMED_STREAMS).map(|_| guard.admit_control().unwrap()).collect();
        assert_eq!(guard.admit_control().err(), Some(Rejection::Unsealed));
        streams.pop();
        tokio::task::yield_now().await;
        assert!(guard.admit_control().is_ok(), "a stream that has ended makes room");
    }
}
