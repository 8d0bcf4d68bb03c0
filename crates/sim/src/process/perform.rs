//! Executes the effects of a process's state machines. The real server does this with sockets, an
//! engine and threads.

use core::time::Duration;
use std::collections::VecDeque;
use std::sync::Arc;

use kvorum_cluster::{ChangeId, Layout, Report, Row, StoreError, View};
use kvorum_control::{ControlEffect, ControlInput, DoubtEnd, Note};
use kvorum_node::{ClientResponse, Lane, Op, Page, ShardEffect, ShardInput};
use kvorum_record::{HINTS_KEYSPACE, KeyRange, NodeId, PeerShard, Record, ShardIndex, StoredKey};
use kvorum_wire::v1;

use super::broadcast::{PUBLISHER, SUBSCRIBER};
use super::centres::{vouch, without_versions};
use super::flood::{BULK_READER, FLOOD};
use super::pools::{NEIGHBOUR, with_replicas_of_free_pools};
use super::repair::{scan_changes, scan_since};
use super::{Process, Trigger};
use crate::config::sabotage::Sabotage;
use crate::disk::{Disk, File};
use crate::environment::Environment;
use crate::environment::event::{Event, Local};
use crate::environment::packet::{Content, Packet, Part, message_in};

impl Process {
    /// Executes a shard's effects.
    #[deny(clippy::wildcard_enum_match_arm)]
    pub(super) fn perform(
        &mut self,
        shard: usize,
        trigger: Trigger,
        effects: &mut Vec<ShardEffect>,
        inputs: &mut VecDeque<ShardInput>,
        disk: &mut Disk,
        env: &mut Environment,
    ) {
        // A version that appears now may have waited in an open batch.
        let issued = self.batching_since[shard].unwrap_or(env.now)..=env.now;
        for effect in effects.drain(..) {
            env.trace.record(env.now, format_args!("n{}.{shard} -> {effect:?}", self.host));
            self.observer.effect(shard, &effect, disk, &mut env.coverage);
            match effect {
                ShardEffect::Reply { to, response, .. } if to.session == PUBLISHER => {
                    if matches!(response, ClientResponse::Failed(_)) {
                        env.messages.reject(to.request);
                    }
                }
                ShardEffect::Reply { to, .. } if to.session == NEIGHBOUR => {}
                ShardEffect::Reply { to, .. } if to.session == SUBSCRIBER => {
                    env.messages.subscriptions.confirm(to.request, env.now);
                }
                ShardEffect::Reply { to, response, .. }
                    if matches!(to.session, FLOOD | BULK_READER) =>
                {
                    self.on_flood_response(to, &response, env);
                }
                ShardEffect::Reply { to, mut response, .. }
                    if env.sabotage == Some(Sabotage::StampedByWallClock) =>
                {
                    if let kvorum_node::ClientResponse::Written { dot, .. } = &mut response {
                        let wall = kvorum_vclock::Timestamp::from_parts(env.unix_ms(self.host), 0);
                        dot.time = dot.time.min(wall);
                    }
                    env.reply(to, response);
                }
                ShardEffect::Reply { to, response, .. } => env.reply(to, response),
                ShardEffect::Send { to, row, until, message, .. }
                    if to.node == env.id(self.host) =>
                {
                    let from = PeerShard { shard: ShardIndex(shard as u16), ..to };
                    let input = ShardInput::Peer { from, row, until, message };
                    let shard = usize::from(to.shard.0);
                    env.local(self.host, self.hop, Local::Shard { shard, input });
                }
                ShardEffect::Send { to, lane, row, until, message, .. } => {
                    let op = message.op();
                    let is_request = message.is_request();
                    if !is_request {
                        self.check_parking(to.node, op, env);
                    }
                    let packet = Packet::encode(message, to, row, self.shards[shard].view());
                    for part in &packet.parts {
                        self.observe_send(shard, op, trigger, part, env);
                    }
                    if let Some(reply) =
                        env.sabotage.and_then(|bug| forge_reply(bug, lane, &packet))
                    {
                        let frame = v1::Frame {
                            op: op.to_bits(),
                            message: Some(reply),
                            ..Default::default()
                        };
                        let message = message_in(frame);
                        inputs.push_back(ShardInput::Peer {
                            from: to,
                            row,
                            until: Duration::MAX,
                            message,
                        });
                        continue;
                    }
                    if matches!(packet.first().content, Content::Relayed) {
                        env.coverage.relayed += 1;
                        if env.sabotage == Some(Sabotage::RelayVouches) {
                            inputs.extend(vouch(to, &packet.decode()));
                            continue;
                        }
                    }
                    if let Content::Write { .. } = packet.first().content {
                        for record in packet.parts.iter().filter_map(|part| part.record.as_ref()) {
                            env.watch.versions_of(Some(&issued), record);
                        }
                    }
                    let from =
                        PeerShard { node: env.id(self.host), shard: ShardIndex(shard as u16) };
                    let timeout = until.saturating_sub(self.now(env).elapsed);
                    if !env.send(from, to.node, lane, timeout, &packet) && is_request {
                        inputs.push_back(ShardInput::Unsent { to: to.node, op });
                    }
                }
                ShardEffect::Append { seq, key, record, .. } => {
                    // A hint's version may have been issued earlier.
                    let issued = (key.keyspace() != HINTS_KEYSPACE).then_some(&issued);
                    env.watch.versions_of(issued, &record);
                    // Hints duplicate writes that are recorded elsewhere.
                    if key.keyspace() != HINTS_KEYSPACE {
                        env.watch.append(self.actor, &key, &record, || disk.newest(&key));
                    }
                    self.check_residency(&key, &record, env);
                    self.observe_change(shard, &key, Some(&record), disk, env);
                    disk.append(shard, seq, key, Some(record));
                }
                ShardEffect::Erase { seq, key, .. } => {
                    self.observe_change(shard, &key, None, disk, env);
                    disk.append(shard, seq, key, None);
                }
                ShardEffect::Load { op, .. }
                    if trigger == Trigger::Write && env.sabotage == Some(Sabotage::Overwrite) =>
                {
                    inputs.push_back(ShardInput::Loaded { op, result: Ok(None) });
                }
                ShardEffect::Load { op, key, until, .. }
                    if env.sabotage == Some(Sabotage::SnapshotsFaked) =>
                {
                    inputs.push_back(ShardInput::LoadingSnapshot { op });
                    let delay = env.disk_random.millis(5, 20);
                    env.local(self.host, delay, Local::Load { shard, op, key, until });
                }
                // These reads are slow, so that most of them last until the next wave. The others
                // leave room for some of the clients' requests.
                ShardEffect::Load { op, key, until, .. } if env.flood.has_key(&key) => {
                    inputs.push_back(ShardInput::Loading { op });
                    let delay = env.disk_random.millis(40, 200);
                    env.local(self.host, delay, Local::Load { shard, op, key, until });
                }
                ShardEffect::Load { op, key, until, .. } => match self.disk_delay(env) {
                    None => {
                        inputs.push_back(ShardInput::Loaded {
                            op,
                            result: self.load(&key, disk, env),
                        });
                    }
                    // The engine may read at any time between the request and the response.
                    Some(delay) if env.disk_random.permille(500) => {
                        inputs.push_back(ShardInput::LoadingSnapshot { op });
                        let input = ShardInput::Loaded { op, result: self.load(&key, disk, env) };
                        env.local(self.host, delay, Local::Shard { shard, input });
                    }
                    Some(delay) => {
                        inputs.push_back(ShardInput::Loading { op });
                        env.local(self.host, delay, Local::Load { shard, op, key, until });
                    }
                },
                ShardEffect::Scan { op, range, limit_bytes, until, .. } => {
                    match self.disk_delay(env) {
                        None => {
                            let result = self.scan(&range, limit_bytes, disk, env);
                            inputs.push_back(ShardInput::Scanned { op, result });
                        }
                        Some(delay) => env.local(
                            self.host,
                            delay,
                            Local::Scan { shard, op, range, limit_bytes, until },
                        ),
                    }
                }
                ShardEffect::ScanSince { op, scan, until, .. } => {
                    let delay = self.disk_delay(env).unwrap_or(self.hop);
                    // Writes may precede the read, or overtake its result.
                    let local = if env.disk_random.permille(500) {
                        Local::ScanSince { shard, op, scan, until }
                    } else {
                        let result = scan_since(*scan, disk, env);
                        Local::Shard { shard, input: ShardInput::ScannedSince { op, result } }
                    };
                    env.local(self.host, delay, local);
                }
                ShardEffect::ReadSequence { op, .. } => {
                    let input = ShardInput::Sequence { op, sequence: disk.store.sequence() };
                    match self.disk_delay(env) {
                        None => inputs.push_back(input),
                        Some(delay) => env.local(self.host, delay, Local::Shard { shard, input }),
                    }
                }
                ShardEffect::Backfill(rows) => {
                    let delay = env.disk_random.millis(1, 20);
                    env.local(self.host, delay, Local::Backfill { shard, rows });
                }
                ShardEffect::ScanChanges { op, range, between, limit_bytes, .. } => {
                    let result = scan_changes(&range, between, limit_bytes, disk, env);
                    let input = ShardInput::ScannedChanges { op, result };
                    let delay = self.disk_delay(env).unwrap_or(self.hop);
                    env.local(self.host, delay, Local::Shard { shard, input });
                }
                ShardEffect::VerifyReport(report) => self.verify_reported(*report, env),
                ShardEffect::ConversionReport(report) => {
                    let input = ControlInput::ConversionReport(report);
                    env.local(self.host, self.hop, Local::Control(input));
                }
                ShardEffect::HistoryReport(report) => {
                    self.journal_copies = self.control.handle_history_report(report);
                    for copy in &self.journal_copies {
                        env.trace.record(env.now, format_args!("n{} has {copy:?}", self.host));
                        env.coverage.history_alarms += 1;
                    }
                    self.set_timer(0, env);
                }
                ShardEffect::Yield => {
                    let delay = env.disk_random.micros(5, 200);
                    env.local(self.host, delay, Local::Shard { shard, input: ShardInput::Resume });
                }
                ShardEffect::Report(report) => self.report(report, env),
                ShardEffect::DeleteRanges(delete) => self.range_delete = Some(delete),
                ShardEffect::GcReport(report) => self.gc_report = Some(report),
            }
        }
    }

    fn observe_send(
        &mut self,
        shard: usize,
        op: Op,
        trigger: Trigger,
        part: &Part,
        env: &mut Environment,
    ) {
        match (&part.content, part.partition) {
            (Content::Rejection, _) => self.observer.rejections += 1,
            (Content::TermConfirmation, _) => env.coverage.term_confirmations += 1,
            (Content::Pull, Some(partition)) => self.observer.pull(shard, partition, op),
            (Content::Write { minted: Some(_), .. }, _) if trigger == Trigger::View => {
                env.stats.sent_again += 1;
            }
            _ => {}
        }
    }

    fn report(&self, mut report: Report, env: &mut Environment) {
        match &mut report {
            Report::Pruned { key, discards } => {
                env.stats.pruned += discards.len() as u64;
                env.watch.pruned(key, discards);
            }
            Report::Pull { filled, .. } if env.sabotage == Some(Sabotage::PullSkipped) => {
                let layout = self.view().layout.iter();
                *filled = layout.flat_map(|layout| layout.to_fill(env.id(self.host))).collect();
            }
            _ => {}
        }
        env.local(self.host, self.hop, Local::Control(ControlInput::from(report)));
    }

    pub(super) fn load(
        &self,
        key: &StoredKey,
        disk: &mut Disk,
        env: &mut Environment,
    ) -> Result<Option<Record>, StoreError> {
        if env.fails_load() { Err(unreadable()) } else { disk.store.load(key) }
    }

    pub(super) fn scan(
        &self,
        range: &KeyRange,
        limit_bytes: u32,
        disk: &mut Disk,
        env: &mut Environment,
    ) -> Result<Page, StoreError> {
        if env.fails_load() { Err(unreadable()) } else { disk.store.scan(range, limit_bytes) }
    }

    /// The latency of an engine read, or `None` for a read from memory.
    fn disk_delay(&self, env: &mut Environment) -> Option<Duration> {
        match env.disk_random.below(100) {
            0..60 => None,
            60..97 => Some(env.disk_random.micros(50, 2000)),
            _ => Some(env.disk_random.millis(5, 80)),
        }
    }

    #[deny(clippy::wildcard_enum_match_arm)]
    pub(super) fn perform_control(
        &mut self,
        effects: Vec<ControlEffect>,
        disk: &mut Disk,
        env: &mut Environment,
    ) {
        for effect in effects {
            env.trace.record(env.now, format_args!("n{} -> {effect:?}", self.host));
            match effect {
                ControlEffect::Send { to, message } => env.send_control(self.host, &to, &message),
                ControlEffect::Save { version, state } => {
                    if let Some(cluster) = &state.cluster
                        && env.agreement.adopted(cluster)
                    {
                        if let Some(residency) = &mut env.residency {
                            residency.on_decided(cluster);
                        }
                        env.after(Duration::ZERO, Event::Decided { host: self.host });
                    }
                    if env.sabotage == Some(Sabotage::VotesUnsaved) {
                        let saved = ControlInput::Saved { version };
                        env.local(self.host, Duration::ZERO, Local::Control(saved));
                    }
                    self.save(File::State { version, state }, disk, env);
                }
                ControlEffect::SaveCeiling { ceiling, peers } => {
                    self.save(File::Ceiling(ceiling, peers), disk, env);
                }
                ControlEffect::Publish(view) => {
                    env.watch.removed_nodes.published(&view);
                    self.published = Arc::clone(&view);
                    self.verify_clock(view.fitness());
                    self.follow_retired_ids(env);
                    let view = match env.sabotage {
                        Some(Sabotage::ViewsWithheld)
                            if view.members.values().any(|member| !member.is_usable()) =>
                        {
                            continue;
                        }
                        Some(Sabotage::DoubtIgnored) => {
                            without_recovering(&view, |id| id == view.me)
                        }
                        Some(Sabotage::DoubtHidden) => {
                            without_recovering(&view, |id| id != view.me)
                        }
                        Some(Sabotage::NewcomersHidden) => without_pending_replicas(&view),
                        Some(Sabotage::PoolKeepsReplicas) => {
                            with_replicas_of_free_pools(&view, &env.agreement)
                        }
                        _ if env.sabotage == Some(Sabotage::OrderUnversioned) => {
                            without_versions(&view)
                        }
                        _ => view,
                    };
                    self.notify_shards(|| ShardInput::View(Arc::clone(&view)), env);
                }
                ControlEffect::SaveIdentity { boot, in_doubt, is_blank, directory } => {
                    self.save(File::Identity { boot, in_doubt, is_blank, directory }, disk, env);
                }
                // Simulated nodes keep their identity, even if they lose all other state.
                ControlEffect::TakeOver { .. } | ControlEffect::Strayed { .. } => {}
                ControlEffect::Note(Note::InDoubt { .. }) => env.stats.doubts += 1,
                ControlEffect::Note(Note::DoubtEnded { how }) => {
                    env.stats.pulled += u64::from(how == DoubtEnd::Pulled);
                    disk.mark_resynced();
                }
                ControlEffect::Changed { ticket, outcome } => {
                    env.agreement
                        .on_change_outcome(ChangeId { node: env.id(self.host), ticket }, &outcome);
                }
                ControlEffect::Note(_) => {}
            }
        }
    }

    fn save(&self, file: File, disk: &mut Disk, env: &mut Environment) {
        if disk.begin_file(file) {
            self.write_file(env);
        }
    }

    pub(super) fn write_file(&self, env: &mut Environment) {
        let latency = env.disk_random.millis(1, 20);
        env.local(self.host, latency, Local::FileWritten);
    }

    fn notify_shards(&self, input: impl Fn() -> ShardInput, env: &mut Environment) {
        for shard in 0..self.shards.len() {
            let delay = self.hop + env.view_stagger * shard as u32;
            env.local(self.host, delay, Local::Shard { shard, input: input() });
        }
    }
}

/// The response that a sabotage makes up instead of sending a request.
fn forge_reply(sabotage: Sabotage, lane: Lane, packet: &Packet) -> Option<v1::frame::Message> {
    use Content::{Checkpoint, Leadership, Write};
    use v1::frame::Message::WriteReply;
    match (sabotage, &packet.first().content) {
        // This spares hints, which use another peer connection.
        (
            Sabotage::RepairSkipped,
            Write { minted: None, is_fallback: false } | Leadership(_) | Checkpoint(_),
        ) if lane == Lane::Requests => {
            let newest = packet.first().record.as_ref().map(Record::dot);
            let reply = newest
                .map(|dot| v1::WriteReply { timestamp: dot.time.to_bits(), actor: dot.actor.0 });
            Some(WriteReply(reply.unwrap_or_default()))
        }
        _ => None,
    }
}

pub(super) fn unreadable() -> StoreError {
    StoreError::Io("the disk could not read".to_owned())
}

/// Returns a copy of the view in which the selected nodes are not marked as recovering.
fn without_recovering(view: &View, which: impl Fn(NodeId) -> bool) -> Arc<View> {
    let mut view = view.clone();
    view.layout = view.layout.map(|layout| {
        let is_meant = |index: u16| which(layout.members()[usize::from(index)].id);
        let rows = layout.table().rows().map(|(partition, replicas)| {
            let row = layout.row(partition);
            let silent = row.silent.iter().filter(|place| !is_meant(replicas[*place])).collect();
            Row { silent, ..row }
        });
        let rows: Vec<Row> = rows.collect();
        Arc::new(Layout::clone(&layout).with_rows(rows))
    });
    Arc::new(view)
}

/// Returns a copy of the view without pending replicas, except for this node's own.
fn without_pending_replicas(view: &View) -> Arc<View> {
    let mut view = view.clone();
    let Some(layout) = &view.layout else { return Arc::new(view) };
    let (mut replicas, mut fallbacks, mut wanted, mut rows) = (vec![], vec![], vec![], vec![]);
    for (partition, row) in layout.table().rows() {
        let joins = row.last().is_some_and(|last| layout.index_of(view.me) == Some(*last))
            && !layout.row(partition).joining.is_empty();
        let state = layout.row(partition);
        let known = if joins {
            state
        } else {
            Row { since: state.since, silent: state.silent, blank: state.blank, ..Row::default() }
        };
        replicas.push(if joins { row.to_vec() } else { layout.holders(partition) });
        fallbacks.push(layout.table().fallbacks(partition).to_vec());
        wanted.push(layout.wanted(partition).to_vec());
        rows.push(known);
    }
    let members = layout.members().to_vec();
    let changed = Layout::from_parts(
        layout.epoch(),
        layout.pools().clone(),
        members,
        layout.hash_space(),
        replicas,
        fallbacks,
    );
    let changed =
        changed.and_then(|it| it.with_rows(rows).with_plan(wanted, layout.removed().clone()));
    view.layout = Some(Arc::new(changed.expect("derived from a valid layout")));
    Arc::new(view)
}
