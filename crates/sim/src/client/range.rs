//! Range reads and scans of a keyspace with a placement. A page is a read of each key that it
//! spans, so the general checkers compare it with the acknowledged writes.

use core::time::Duration;

use bytes::Bytes;
use kvorum_history::{Action, Moment};
use kvorum_node::{ClientOperation, ClientResponse, RangeRead};
use kvorum_quorum::Level;
use kvorum_record::KeyspaceId;
use kvorum_ring::{PartitionId, Placement};

use super::outcome::check_replicas;
use super::{Clients, Query};
use crate::config::Levels;
use crate::config::placement::draw_placement;
use crate::environment::Environment;
use crate::environment::event::HostIndex;
use crate::verdict::watch::moment;
use crate::workload::{GROUPS, KeyIndex, Keys};

impl Clients {
    /// Selects a keyspace with a placement, and keys with tags.
    pub(crate) fn use_placement(&mut self, keyspace: KeyspaceId, placement: Placement) {
        self.keyspace = keyspace;
        self.placement = Some(placement);
        self.keys = Keys::grouped(self.keys.names().len());
    }

    /// Reads a range near `key`, or scans its partition under any placement. A node may refuse a
    /// request that does not suit the keyspace, but must not answer it wrongly.
    pub(super) fn range(
        &mut self,
        session: usize,
        host: HostIndex,
        key: KeyIndex,
        timeout: Duration,
        env: &mut Environment,
    ) {
        let name = self.name(key);
        let mut read = RangeRead::default();
        read.level = Some(self.levels.read);
        read.limit_rows = self.random.permille(750).then(|| 1 + self.random.below(4) as u32);
        match self.random.below(10) {
            0 => return self.scan(session, host, key, timeout, env),
            1 => {
                let assumed = draw_placement(self.partitions.count(), &mut self.random);
                read.partition = Some((assumed, assumed.partition_of(self.partitions, &name)));
            }
            _ => {
                read.reverse = self.random.permille(500);
                if self.random.permille(800) {
                    let colon = name.iter().position(|byte| *byte == b':');
                    read.prefix = name.slice(..colon.unwrap_or(0));
                }
                if self.random.permille(400) {
                    let end = key + GROUPS * self.random.index(5);
                    read.end = Some(self.name(end % self.keys.names().len()));
                }
                if self.random.permille(400) {
                    read.start = name;
                }
            }
        }
        self.send_range(session, host, Box::new(read), timeout, env);
    }

    /// Like [`Clients::scan_once`], under the keyspace's placement.
    pub(crate) fn scan_placed_once(
        &mut self,
        host: HostIndex,
        cursor: (Placement, PartitionId),
        timeout: Duration,
        env: &mut Environment,
    ) -> usize {
        let session = self.one_shot_session();
        let read =
            RangeRead { level: Some(Level::All), partition: Some(cursor), ..RangeRead::default() };
        self.send_range(session, host, Box::new(read), timeout, env);
        session
    }

    pub(super) fn send_range(
        &mut self,
        session: usize,
        host: HostIndex,
        read: Box<RangeRead>,
        timeout: Duration,
        env: &mut Environment,
    ) {
        let asked = Query::Range { read: read.clone(), invoked: moment(env.now) };
        self.send(session, host, asked, ClientOperation::Range(read), timeout, env);
    }

    /// Checks and records a page. Returns its cursor if the client reads on.
    pub(super) fn on_range_page(
        &mut self,
        session: usize,
        host: HostIndex,
        read: &RangeRead,
        invoked: Moment,
        response: &ClientResponse,
        env: &mut Environment,
    ) -> Option<Bytes> {
        let ClientResponse::Page { rows, as_of_ms, next, replicas, .. } = response else {
            self.scan_ended(session, false, env);
            return None;
        };
        let level = read.level.expect("clients always set a consistency level");
        check_replicas(*replicas, Levels::count(level, &self.replicas) as u8);
        let keys: Vec<&Bytes> = rows.iter().map(|(key, _)| key).collect();
        let is_valid = keys.is_sorted_by(|a, b| precedes(read, a, b))
            && keys.iter().copied().chain(next).all(|key| self.spans(read, next.as_ref(), key))
            && read.limit_rows.is_none_or(|limit| keys.len() <= limit as usize);
        if !is_valid {
            env.report_placement(format!("n{host} answered {read:?} with {keys:?}, next {next:?}"));
            self.scan_ended(session, false, env);
            return None;
        }
        for key in 0..self.keys.names().len() {
            let name = self.keys.name(key).as_bytes();
            if self.spans(read, next.as_ref(), name) {
                let found = rows.iter().find(|(row, _)| row == name).map(|(_, record)| record);
                let id = self.begin(session, host, key, Action::Get, None, invoked);
                self.end_page_read(id, found, *as_of_ms, env);
            }
        }
        env.coverage.reverse_pages_resumed += u64::from(read.reverse && read.after.is_some());
        if next.is_none() {
            self.scan_ended(session, true, env);
        }
        let reads_on = !self.sessions[session].loops || self.running && self.random.permille(700);
        next.clone().filter(|_| reads_on)
    }

    /// Whether `key` is in the range of a page whose cursor is `next`.
    fn spans(&self, read: &RangeRead, next: Option<&Bytes>, key: &[u8]) -> bool {
        key.starts_with(&read.prefix)
            && key >= &read.start[..]
            && read.end.as_deref().is_none_or(|end| key < end)
            && read.after.as_deref().is_none_or(|after| precedes(read, after, key))
            && next.is_none_or(|next| !precedes(read, next, key))
            && read.partition.is_none_or(|(placement, partition)| {
                placement.partition_of(self.partitions, key) == partition
            })
    }
}

fn precedes(read: &RangeRead, a: &[u8], b: &[u8]) -> bool {
    if read.reverse { a > b } else { a < b }
}
