//! This node as the [`Host`] of a protocol from another crate.

mod client;

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use kvorum_cluster::{Now, View};
use kvorum_config::memory_limit;
use kvorum_control::ControlInput;
use kvorum_frontend::remote::Remote;
use kvorum_frontend::{
    Bearer, Credentials, Failure, Feed, Host, NodeFacts, Operation, Outcome, Principal, Refusal,
    Resources, SlowCommand, Standing,
};
use kvorum_journal::{Changes, Cursor, Range};
use kvorum_node::{ClientOperation, ClientRequest, ClientResponse};
use kvorum_record::KeyspaceId;
use kvorum_ring::Placement;
use tokio::sync::watch;
use tokio::time::Instant;

use super::Method;
use super::admin::{Databases, NodeHandle};
use super::data::{self, SESSION};
use super::watch::feed;
use crate::host::cpu;
use crate::host::resident::{peak_resident_bytes, resident_bytes};
use crate::net::accept::Rejections;
use crate::report::{ClientsReport, Content, Topic};
use crate::runtime::usage::{Port, Usage};
use client::ProtocolClient;

pub(crate) struct ProtocolHost {
    node: Arc<NodeHandle>,
    facts: NodeFacts,
    port: Port,
    rejections: Arc<Rejections>,
    databases: Arc<Databases>,
    usage: Arc<Usage>,
}

impl ProtocolHost {
    pub(crate) fn new(
        node: Arc<NodeHandle>,
        facts: NodeFacts,
        port: Port,
        rejections: Arc<Rejections>,
        usage: Arc<Usage>,
    ) -> Self {
        let databases = Arc::new(Databases::new(Arc::clone(&node)));
        Self { node, facts, port, rejections, databases, usage }
    }
}

impl Host for ProtocolHost {
    fn facts(&self) -> &NodeFacts {
        &self.facts
    }

    fn now(&self) -> Now {
        self.node.clock.now()
    }

    fn elapsed(&self) -> Duration {
        self.node.clock.elapsed()
    }

    fn stopped(&self) -> watch::Receiver<bool> {
        self.node.stopped.clone()
    }

    fn standings(&self) -> BoxStream<'static, Standing> {
        let mut snapshots = self.node.snapshot.clone();
        snapshots.mark_changed();
        let standings = stream::unfold(snapshots, |mut snapshots| async {
            snapshots.changed().await.ok()?;
            let snapshot = snapshots.borrow_and_update().clone();
            let standing = Standing {
                view: snapshot.view,
                is_ready: snapshot.ready,
                disconnected: snapshot.disconnected,
            };
            Some((standing, snapshots))
        });
        Box::pin(futures_util::StreamExt::fuse(standings))
    }

    fn announce_label(&self, name: &'static str, text: String) -> BoxFuture<'_, ()> {
        // Sending fails only when the node is stopping.
        Box::pin(async move {
            drop(self.node.control.send(ControlInput::Label(name, text).into()).await);
        })
    }

    fn new_database_placement(&self) -> Placement {
        self.node.new_database_placement()
    }

    fn current_catalog(&self, deadline: Instant) -> BoxFuture<'_, Result<u64, Failure>> {
        Box::pin(async move { Ok(self.databases.current_version(deadline).await?) })
    }

    fn resources(&self) -> Resources {
        static SYSTEM_BYTES: LazyLock<u64> = LazyLock::new(memory_limit::available);
        let cpu_time = cpu::cpu_time().unwrap_or_default();
        let system_time = cpu_time.mul_f64(cpu::system_share().unwrap_or(0.0));
        Resources {
            resident_bytes: resident_bytes().unwrap_or(0),
            peak_resident_bytes: peak_resident_bytes().unwrap_or(0),
            system_bytes: *SYSTEM_BYTES,
            user_time: cpu_time.saturating_sub(system_time),
            system_time,
        }
    }

    fn stored_bytes(&self, keyspace: &str) -> Option<u64> {
        self.usage.stored_bytes(keyspace)
    }

    fn rejected_connections(&self) -> u64 {
        self.rejections.count()
    }

    fn slow_commands(&self, forget: Vec<String>) -> BoxFuture<'static, Vec<SlowCommand>> {
        let monitor = self.node.monitor.clone();
        Box::pin(async move {
            let gathered =
                monitor.gather(Topic::SlowCommands { forget }, Content::into_clients).await;
            let reports = gathered.map_or_default(|gathered| gathered.content);
            ClientsReport::merge(reports, 0).slow_commands
        })
    }

    fn authenticate(
        &self,
        remote: &Remote,
        token: Bearer<'_>,
        user: Option<&[u8]>,
    ) -> Result<Arc<dyn Principal>, Refusal> {
        let credentials = Credentials::of(remote, token);
        let principal = match user {
            Some(user) => self.node.gate.admit_user(credentials, user, SESSION)?,
            None => self.node.gate.admit(credentials, SESSION)?,
        };
        remote.labels().user = principal.user_name().cloned();
        let is_anonymous = principal.method() == Method::Anonymous;
        if !is_anonymous {
            remote.mark_authenticated();
        }
        Ok(Arc::new(ProtocolClient {
            principal: principal.into(),
            is_anonymous,
            port: self.port,
            stopped: self.stopped(),
            databases: Arc::clone(&self.databases),
        }))
    }

    fn accepts_without_token(&self, remote: &Remote) -> bool {
        self.node.gate.accepts(Credentials::of(remote, Bearer::Absent), SESSION)
    }

    fn requires_tls(&self) -> bool {
        self.node.gate.requires_tls()
    }

    fn visit_view(&self, visit: &mut dyn FnMut(&View)) {
        data::with_view(visit);
    }

    fn is_draining(&self) -> bool {
        data::is_draining()
    }

    fn call_internal(
        &self,
        keyspace: KeyspaceId,
        timeout: Duration,
        operation: ClientOperation,
    ) -> BoxFuture<'static, ClientResponse> {
        Box::pin(data::call_internal(keyspace, timeout, operation))
    }

    fn call_combined(&self, request: ClientRequest) -> BoxFuture<'static, ClientResponse> {
        Box::pin(data::call_combined(request))
    }

    fn poll_keys(&self, feed: Feed, from: Option<Cursor>) -> BoxFuture<'static, Option<Changes>> {
        Box::pin(async move {
            feed::poll(feed, from, &Range::default(), feed::WAIT_MS, true).await.ok()
        })
    }

    fn count_unstarted(&self, operation: Operation, keyspace: &str, outcome: Outcome) {
        data::count_unstarted([(operation, Some(keyspace))], outcome);
    }
}
