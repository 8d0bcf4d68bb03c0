//! Asks other nodes for their statistics, over one connection per peer that is kept while it is in
//! use. The caller sets the deadline.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use kvorum_cluster::Address;
use kvorum_wire::v1::peer_monitor_client::PeerMonitorClient;
use tonic::transport::Channel;
use tonic::{Code, Request};

use crate::codec::monitor::peer::{decode_report, encode_request};
use crate::peer::credentials::PeerCredentials;
use crate::peer::dial::{self, DialError, Link};
use crate::peer::lane::Introduction;
use crate::report::{NoReport, NodeReport, Topic};

/// The maximum size of a report.
const MAX_REPORT_BYTES: usize = 3 << 20;
/// A connection is closed once it has not been used for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

type Connection = Arc<(Link, Channel)>;
/// Locked while a connection is being established, so that a peer is dialled once at a time.
type Slot = Arc<tokio::sync::Mutex<Option<Connection>>>;

pub(crate) struct ReportClient {
    credentials: PeerCredentials,
    /// With the time of the last use.
    slots: Mutex<BTreeMap<Address, (Slot, Instant)>>,
}

impl ReportClient {
    pub(crate) fn new(credentials: PeerCredentials) -> Self {
        Self { credentials, slots: Mutex::default() }
    }

    pub(crate) async fn ask(
        &self,
        address: &Address,
        me: &Introduction,
        topic: Topic,
    ) -> Result<NodeReport, NoReport> {
        let slot = self.slot(address);
        let mut may_retry = true;
        loop {
            let (connection, is_new) = self.connect(address, &slot).await.map_err(no_report)?;
            let (link, channel) = &*connection;
            let mut request = Request::new(encode_request(topic.clone()));
            *request.metadata_mut() = me.metadata();
            let mut client =
                PeerMonitorClient::new(channel.clone()).max_decoding_message_size(MAX_REPORT_BYTES);
            let status = match client.report(request).await {
                Ok(response) => {
                    let incomplete = || NoReport::Failed("its answer is incomplete".to_owned());
                    return decode_report(response.into_inner()).ok_or_else(incomplete);
                }
                // The connection is fine, and the peer may know other topics.
                Err(status) if status.code() == Code::Unimplemented => {
                    return Err(NoReport::OlderVersion);
                }
                Err(status) => status,
            };
            slot.lock().await.take_if(|kept| Arc::ptr_eq(kept, &connection));
            // A kept connection may lead to a process that has since been restarted.
            if is_new || !std::mem::take(&mut may_retry) {
                return Err(no_report(link.explain(status)));
            }
        }
    }

    pub(crate) fn close_idle(&self) {
        self.slots().retain(|_, (_, used)| used.elapsed() < IDLE_TIMEOUT);
    }

    fn slots(&self) -> MutexGuard<'_, BTreeMap<Address, (Slot, Instant)>> {
        self.slots.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn slot(&self, address: &Address) -> Slot {
        let (mut slots, now) = (self.slots(), Instant::now());
        let (slot, used) = slots.entry(Arc::clone(address)).or_insert((Slot::default(), now));
        *used = now;
        Arc::clone(slot)
    }

    /// Returns a connection, and whether it is new. Dialling outlives the caller, so that a slow
    /// handshake still serves the next call.
    async fn connect(
        &self,
        address: &Address,
        slot: &Slot,
    ) -> Result<(Connection, bool), DialError> {
        let mut slot = Arc::clone(slot).lock_owned().await;
        let trust = self.credentials.trust();
        slot.take_if(|kept| kept.0.is_outdated(&trust));
        if let Some(kept) = &*slot {
            return Ok((Arc::clone(kept), false));
        }
        let address = Arc::clone(address);
        let dialled = tokio::spawn(async move {
            let connection = Arc::new(dial::channel(&address, trust).await?);
            Ok((Arc::clone(slot.insert(connection)), true))
        });
        dialled.await.unwrap_or_else(|error| Err(DialError::Unreachable(error.to_string())))
    }
}

fn no_report(error: DialError) -> NoReport {
    match error {
        DialError::Failed(status) => NoReport::Failed(status.message().to_owned()),
        DialError::Unreachable(why) => NoReport::Failed(format!("cannot connect: {why}")),
    }
}
