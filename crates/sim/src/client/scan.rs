//! Client scans of one page, a set or a partition, and the reads that a page adds to the history.

use core::time::Duration;

use bytes::Bytes;
use kvorum_cluster::PoolId;
use kvorum_history::{Action, Moment, OpId};
use kvorum_node::request::Scan;
use kvorum_node::{ClientOperation, ClientResponse};
use kvorum_quorum::Level;
use kvorum_record::Record;
use kvorum_ring::{PartitionId, Token};

use super::outcome::{check_replicas, outcome_of};
use super::{Clients, Query};
use crate::config::Levels;
use crate::environment::Environment;
use crate::environment::event::HostIndex;
use crate::verdict::watch::moment;
use crate::workload::{KeyIndex, set_prefix};

impl Clients {
    /// Scans one page, from the start of a partition or after `key`.
    pub(super) fn scan(
        &mut self,
        session: usize,
        host: HostIndex,
        key: KeyIndex,
        timeout: Duration,
        env: &mut Environment,
    ) {
        let after = self.random.permille(200).then(|| self.name(key));
        let limit_bytes = self.random.below(120) as u32;
        let limit_rows = self.random.permille(250).then(|| 1 + self.random.below(2) as u32);
        let scan = Scan {
            partition: self.partition_of(self.keys.name(key)),
            prefix: Bytes::new(),
            after,
            limit_bytes,
            limit_rows,
            keys_only: false,
            level: Some(self.levels.read),
        };
        self.send_scan(session, host, scan, false, timeout, env);
    }

    /// Scans all elements of a set, page by page.
    pub(super) fn list(
        &mut self,
        session: usize,
        host: HostIndex,
        set: usize,
        timeout: Duration,
        env: &mut Environment,
    ) {
        let prefix = set_prefix(set);
        let scan = Scan {
            partition: self.partition_of(&prefix),
            prefix: prefix.into(),
            after: None,
            limit_bytes: 50 + self.random.below(400) as u32,
            limit_rows: None,
            keys_only: false,
            level: Some(self.levels.read),
        };
        self.send_scan(session, host, scan, true, timeout, env);
    }

    pub(super) fn send_scan(
        &mut self,
        session: usize,
        host: HostIndex,
        scan: Scan,
        to_the_end: bool,
        timeout: Duration,
        env: &mut Environment,
    ) {
        let asked = Query::Scan { scan: scan.clone(), invoked: moment(env.now), to_the_end };
        self.send(session, host, asked, ClientOperation::Scan(scan), timeout, env);
    }

    /// Scans a whole partition through `host` with a one-shot client. Returns the session, for
    /// [`Clients::has_scanned`].
    pub(crate) fn scan_once(
        &mut self,
        host: HostIndex,
        partition: PartitionId,
        level: Level,
        timeout: Duration,
        env: &mut Environment,
    ) -> usize {
        let session = self.one_shot_session();
        let scan = Scan {
            partition,
            prefix: Bytes::new(),
            after: None,
            limit_bytes: 4096,
            limit_rows: None,
            keys_only: false,
            level: Some(level),
        };
        self.send_scan(session, host, scan, true, timeout, env);
        session
    }

    /// Whether a session's last scan succeeded, or `None` if it has not ended.
    pub(crate) fn has_scanned(&self, session: usize) -> Option<bool> {
        self.sessions[session].scanned
    }

    pub(super) fn scan_ended(&mut self, session: usize, succeeded: bool, env: &mut Environment) {
        env.stats.failed_reads += u64::from(!succeeded);
        self.sessions[session].scanned = Some(succeeded);
    }

    /// Records a page as a read of every key in its range, including absent keys. Returns the
    /// cursor of the next page.
    pub(super) fn scanned(
        &mut self,
        session: usize,
        host: HostIndex,
        scan: &Scan,
        invoked: Moment,
        response: &ClientResponse,
        env: &mut Environment,
    ) -> Option<Bytes> {
        let (rows, next, as_of_ms) = match response {
            ClientResponse::Page { partition, rows, as_of_ms, next, replicas, .. } => {
                // The shard names the partition in the keyspace's pool.
                assert_eq!(
                    PoolId::SHARED.counterpart(*partition, self.partitions),
                    scan.partition,
                    "a page must come from the requested partition"
                );
                let advances = next.as_ref().is_none_or(|next| scan.after.as_ref() < Some(next));
                assert!(advances, "the scan cursor must advance, but is {next:?}");
                let level = scan.level.expect("clients always set a consistency level");
                check_replicas(*replicas, Levels::count(level, &self.replicas) as u8);
                (rows, next.clone(), *as_of_ms)
            }
            ClientResponse::Failed(_) => {
                self.scan_ended(session, false, env);
                return None;
            }
            other => panic!("unexpected response to a scan: {other:?}"),
        };
        for key in 0..self.keys.names().len() {
            let name = self.keys.name(key);
            let covered = self.partition_of(name) == scan.partition
                && covers(scan, next.as_ref(), name.as_bytes());
            let row = |(row, _): &&(Bytes, Record)| row == name.as_bytes();
            let found = rows.iter().find(row).map(|(_, record)| record);
            assert!(covered || found.is_none(), "a page must contain only keys in its range");
            if covered {
                let id = self.begin(session, host, key, Action::Get, None, invoked);
                self.end_page_read(id, found, as_of_ms, env);
            }
        }
        if next.is_none() {
            self.scan_ended(session, true, env);
        }
        next
    }

    /// Records what a page shows of one key.
    pub(super) fn end_page_read(
        &mut self,
        id: OpId,
        found: Option<&Record>,
        as_of_ms: u64,
        env: &mut Environment,
    ) {
        self.scanned.insert(id);
        let (outcome, saw) = outcome_of(found, as_of_ms, self.mode);
        if let Some(saw) = saw {
            self.history.saw(id, saw);
        }
        self.end(id, outcome, env);
    }

    fn partition_of(&self, key: &str) -> PartitionId {
        self.partitions.of(Token::of(key.as_bytes()))
    }
}

/// Whether `key` is in the range of a page whose cursor is `next`.
fn covers(scan: &Scan, next: Option<&Bytes>, key: &[u8]) -> bool {
    let after = scan.after.as_ref().is_none_or(|after| key > after);
    key.starts_with(&scan.prefix) && after && next.is_none_or(|next| key <= next)
}
