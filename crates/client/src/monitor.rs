//! Calls of the `Monitor` service. The node that is asked queries all members, so these calls need
//! neither a quorum nor a route from the client to every member.

use core::time::Duration;

use kvorum_monitor::{BigKeys, Clients, Diagnostics, DiskUsage, HotKeys, Latencies, Stats};
use kvorum_wire::v1;
use kvorum_wire::v1::monitor_client::MonitorClient;
use tonic::{Response, Status};

use crate::admin::calls::{self, MAX_RESPONSE_BYTES};
use crate::transport::channel::Channel;
use crate::{Client, Error};

type Service = MonitorClient<Channel>;

impl Client {
    /// Returns the statistics of all members, with a history that reaches back as far as `history`,
    /// but at most an hour. The result may be a second old. Needs the right `monitor`.
    ///
    /// # Errors
    /// As [`Admin::status`](crate::Admin::status); [`Error::Protocol`] if the endpoints run an
    /// older version. A member that does not answer is not an error: see
    /// [`MemberStats::member`](crate::MemberStats::member).
    pub async fn stats(&self, history: Duration) -> Result<Stats, Error> {
        let history_seconds = u32::try_from(history.as_secs()).unwrap_or(u32::MAX);
        let call = async |mut node: Service| node.stats(v1::StatsRequest { history_seconds }).await;
        self.monitor(call).await.map(Stats::from)
    }

    /// Returns the latency of requests, what they wait for, and the likely causes if it is high.
    /// `history` is as for [`Client::stats`]. `keyspace` and `operation` restrict the total, the
    /// verdict and the history. Needs the right `monitor`.
    ///
    /// # Errors
    /// As [`Client::stats`].
    pub async fn latencies(
        &self,
        history: Duration,
        keyspace: Option<&str>,
        operation: Option<&str>,
    ) -> Result<Latencies, Error> {
        let request = v1::LatencyRequest {
            history_seconds: u32::try_from(history.as_secs()).unwrap_or(u32::MAX),
            keyspace: keyspace.unwrap_or_default().to_owned(),
            operation: operation.unwrap_or_default().to_owned(),
        };
        let call = async |mut node: Service| node.latency(request.clone()).await;
        self.monitor(call).await.map(Latencies::from)
    }

    /// Returns the hot keys of all keyspaces. Needs the right `monitor`, and `read` on a keyspace
    /// to see the names of its keys.
    ///
    /// # Errors
    /// As [`Client::stats`].
    pub async fn hot_keys(&self) -> Result<HotKeys, Error> {
        let call = async |mut node: Service| node.hot_keys(v1::HotKeysRequest {}).await;
        self.monitor(call).await.map(HotKeys::from)
    }

    /// Returns the big keys of one keyspace, or of all. Needs the right `monitor`, and `read` on a
    /// keyspace to see the names of its keys.
    ///
    /// # Errors
    /// As [`Client::stats`], and if the keyspace does not exist.
    pub async fn big_keys(&self, keyspace: Option<&str>) -> Result<BigKeys, Error> {
        let request = v1::BigKeysRequest { keyspace: keyspace.unwrap_or_default().to_owned() };
        let call = async |mut node: Service| node.big_keys(request.clone()).await;
        self.monitor(call).await.map(BigKeys::from)
    }

    /// Returns at most `limit` connections, or 1,000 if that is 0, and at most 2,000 of each node.
    /// Needs the right `monitor`, and `read` on a keyspace to see the names of clients and keys.
    ///
    /// # Errors
    /// As [`Client::stats`].
    pub async fn clients(&self, limit: u32) -> Result<Clients, Error> {
        let call = async |mut node: Service| node.clients(v1::ClientsRequest { limit }).await;
        self.monitor(call).await.map(Clients::from)
    }

    /// Returns the disk usage. `node` and `keyspace` restrict its total and its history. Needs the
    /// right `monitor`.
    ///
    /// # Errors
    /// As [`Client::stats`], and if the node or the keyspace does not exist.
    pub async fn disk_usage(
        &self,
        node: Option<&str>,
        keyspace: Option<&str>,
    ) -> Result<DiskUsage, Error> {
        let request = v1::DiskRequest {
            node: node.unwrap_or_default().to_owned(),
            keyspace: keyspace.unwrap_or_default().to_owned(),
        };
        let call = async |mut node: Service| node.disk(request.clone()).await;
        self.monitor(call).await.map(DiskUsage::from)
    }

    /// Returns the diagnostics of all members. In a large cluster some are
    /// [omitted](crate::Respondent::is_omitted); fetch those with [`Client::diagnostics_of`].
    /// Needs the right `admin`.
    ///
    /// # Errors
    /// As [`Client::stats`].
    pub async fn diagnostics(&self) -> Result<Diagnostics, Error> {
        self.diagnostics_of("").await
    }

    /// Returns the diagnostics of the member with this name, or of all if `node` is empty.
    ///
    /// # Errors
    /// As [`Client::stats`]; [`Error::NotFound`] if there is no such member.
    pub async fn diagnostics_of(&self, node: &str) -> Result<Diagnostics, Error> {
        let request = v1::DiagnosticsRequest { node: node.into() };
        let call = async |mut service: Service| service.diagnostics(request.clone()).await;
        self.monitor(call).await.map(Diagnostics::from)
    }

    /// Tries the nodes in turn.
    async fn monitor<T>(
        &self,
        call: impl AsyncFn(Service) -> Result<Response<T>, Status>,
    ) -> Result<T, Error> {
        let core = self.core();
        let open = |channel| Service::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
        let (_, response) = calls::ask_on(&core.routes, core.config.timeout, open, call).await?;
        Ok(response)
    }
}
