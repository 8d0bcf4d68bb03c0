//! The control thread's event loop: the I/O layer of the control plane. Gossip, the layout and the
//! clock high-water mark run on their own runtime, so that a busy shard never makes a node look
//! dead.

mod log;
mod messages;
mod upgrade;

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kvorum_cluster::Address;
use kvorum_control::{Control, ControlEffect, ControlInput, Note, ProblemKind};
use kvorum_node::ShardInput;
use kvorum_record::NodeId;
use tokio::sync::{mpsc, watch};

use crate::host::clock::{Clock, VerifiedClock};
use crate::peer::control_lane::{ControlConnections, SeedWatch};
use crate::peer::credentials::PeerCredentials;
use crate::peer::traffic::Traffic;
use crate::runtime::control_inbox::{ControlInbox, Received};
use crate::runtime::disk_progress::DiskProgress;
use crate::runtime::load::LoadMeter;
use crate::runtime::mailbox::{Mail, Mailbox};
use crate::runtime::tickets::Tickets;
use crate::runtime::transfer_rate::TransferLimit;
use crate::runtime::verify_rate::VerifyRate;
use crate::storage::data_dir::{DataDirError, Run};
use crate::storage::dropped_data::DroppedData;
use crate::storage::scrub::Verifier;
use crate::storage::split_brain;
use kvorum_engine::Engine;

use log::log;
pub(crate) use messages::{ControlEvent, RelocationState, RepairChange, RepairStatus, Snapshot};
pub(crate) use upgrade::HoldSaver;

const STORE_SIZE_INTERVAL: Duration = Duration::from_secs(2);
/// The minimum interval between logged save failures. Saves are retried many times per second.
const SAVE_FAILURE_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) struct ControlLoop {
    pub(crate) me: NodeId,
    pub(crate) clock: Clock,
    pub(crate) disk: Arc<DiskProgress>,
    pub(crate) saves: Run,
    pub(crate) hold: HoldSaver,
    pub(crate) engine: Arc<dyn Engine>,
    pub(crate) mailboxes: Arc<[Arc<Mailbox>]>,
    pub(crate) inbox: ControlInbox,
    /// Sends completed saves back to this loop.
    pub(crate) own: mpsc::Sender<ControlInput>,
    pub(crate) snapshot: watch::Sender<Snapshot>,
    /// The number of the latest membership event.
    pub(crate) last_event: watch::Sender<u64>,
    pub(crate) credentials: PeerCredentials,
    pub(crate) protocols: RangeInclusive<u32>,
    pub(crate) traffic: Arc<Traffic>,
    pub(crate) seeds: SeedWatch,
    pub(crate) took_over: watch::Sender<bool>,
    pub(crate) changes: Tickets,
    pub(crate) dropped_data: DroppedData,
    pub(crate) verified_clock: Arc<VerifiedClock>,
    /// The number of repair runs that operators have started, and the repair rate limit in bytes
    /// per second.
    pub(crate) repair: (u64, Option<u64>),
    pub(crate) transfer: TransferLimit,
    /// The last logged reason why this node has not joined.
    pub(crate) admission_logged: Option<String>,
    pub(crate) verify_rate: VerifyRate,
    pub(crate) verifier: Verifier,
    pub(crate) load: LoadMeter,
    /// When a save failure was last logged.
    pub(crate) save_failure_logged: Option<Instant>,
}

impl ControlLoop {
    /// Runs until the task is aborted, after the node has stopped.
    pub(crate) async fn run(mut self, mut control: Control, first: Vec<ControlEffect>) {
        let (own, traffic) = (self.own.clone(), Arc::clone(&self.traffic));
        let (seeds, protocols) = (self.seeds.clone(), self.protocols.clone());
        let mut connections = ControlConnections::new(
            self.me,
            seeds,
            own,
            self.credentials.clone(),
            protocols,
            traffic,
        );
        self.perform(first, &control, &mut connections);
        self.publish_snapshot(&control);
        let mut store_size = tokio::time::interval(STORE_SIZE_INTERVAL);
        let mut effects = Vec::new();
        loop {
            tokio::select! {
                received = self.inbox.receive() => match received {
                    Received::Input(input) => {
                        self.publish_connection(&input);
                        control.handle(self.clock.now(), input, &mut effects);
                    }
                    Received::Reports(reports) => {
                        let input = ControlInput::Reported(reports);
                        control.handle(self.clock.now(), input, &mut effects);
                    }
                    Received::GcReport(report) => {
                        let input = ControlInput::GcReport(report);
                        control.handle(self.clock.now(), input, &mut effects);
                    }
                    Received::VerifyReport(report) => {
                        let rates = self.verify_rate.update(report.shard.0.into(), report.due > 0);
                        let rates = rates.unwrap_or_default();
                        for (mailbox, rate) in self.mailboxes.iter().zip(rates) {
                            mailbox.post([Mail::Input(ShardInput::VerifyRate(rate))]);
                        }
                        for found in control.handle_verify_report(*report) {
                            log::divergence(&self.snapshot.borrow().view, &found);
                        }
                    }
                    Received::ConversionReport(report) => {
                        let input = ControlInput::ConversionReport(report);
                        control.handle(self.clock.now(), input, &mut effects);
                    }
                    Received::HistoryReport(report) => {
                        let copies = control.handle_history_report(report).into();
                        self.snapshot.send_modify(|snapshot| snapshot.journal_copies = copies);
                    }
                    Received::Operator(event) => self.answer(event, &mut control, &mut effects),
                },
                () = self.clock.sleep_until(control.next_timeout()) => {
                    let now = self.clock.now();
                    let waited = self.engine.log_wait();
                    let log_call = waited.map(|waited| now.elapsed.saturating_sub(waited));
                    let wait = ControlInput::DiskWait(self.disk.waiting_since(log_call));
                    control.handle(now, wait, &mut effects);
                    control.handle_timeout(self.clock.now(), &mut effects);
                }
                _ = store_size.tick() => {
                    self.measure_store();
                    self.publish_background_work(&control);
                    self.publish_problems(&control);
                    let load = self.load.measure(&self.mailboxes);
                    control.handle(self.clock.now(), ControlInput::Load(load), &mut effects);
                }
            }
            if !effects.is_empty() {
                self.perform(std::mem::take(&mut effects), &control, &mut connections);
            }
            self.publish_snapshot(&control);
            // Gossip leaves through other tasks of this thread, which a full inbox must not delay.
            tokio::task::yield_now().await;
        }
    }

    fn answer(
        &mut self,
        event: ControlEvent,
        control: &mut Control,
        effects: &mut Vec<ControlEffect>,
    ) {
        match event {
            // The operator has given up while the request was queued.
            ControlEvent::Propose { reply, .. } if reply.is_closed() => {}
            ControlEvent::Propose { proposal, timeout, reply } => {
                let ticket = self.changes.start(reply);
                let input = ControlInput::Propose { ticket, proposal, timeout };
                control.handle(self.clock.now(), input, effects);
            }
            ControlEvent::Input(input) => control.handle(self.clock.now(), *input, effects),
            ControlEvent::PlanNodes { change, reply } => {
                drop(reply.send(control.plan_layout(&change)));
            }
            ControlEvent::ChooseHistory(choice, reply) => {
                self.post(|| ShardInput::History(choice));
                let _ = reply.send(());
            }
            ControlEvent::Scan(scan, reply) => {
                let engine = Arc::clone(&self.engine);
                tokio::task::spawn_blocking(move || drop(reply.send(engine.scan_since(&scan))));
            }
            ControlEvent::Repair { change, reply } => {
                self.change_repair(change.start, change.bytes_per_second);
                if let Some(rate) = change.transfer_bytes_per_second {
                    self.transfer.bytes_per_second = Some(rate).filter(|rate| *rate > 0);
                    self.post_transfer_rate();
                }
                let (progress, agreements) = control.repairs();
                let (run, bytes_per_second) = self.repair;
                drop(reply.send(RepairStatus {
                    progress,
                    agreements,
                    run,
                    bytes_per_second: bytes_per_second.unwrap_or(0),
                    transfer_bytes_per_second: self.transfer.bytes_per_second.unwrap_or(0),
                }));
            }
            ControlEvent::Check(change, reply) => drop(reply.send(control.check_change(&change))),
            ControlEvent::Conversion(reply) => {
                drop(reply.send((control.cluster_state(), control.conversion_status())));
            }
            ControlEvent::Relocation(name, reply) => {
                drop(reply.send(relocation_state(control, &name)));
            }
            ControlEvent::Workloads { layout, reply } => {
                drop(reply.send(control.workloads(&layout)));
            }
            ControlEvent::MoveForecast(reply) => drop(reply.send(control.move_forecast())),
            ControlEvent::Health(reply) => drop(reply.send(control.health())),
            ControlEvent::Stalls { layout, reply } => {
                drop(reply.send(control.stalls(&layout)));
            }
            ControlEvent::Hints(reply) => drop(reply.send(control.hints().0)),
            ControlEvent::Verify(reply) => drop(reply.send(self.verifier.start())),
            ControlEvent::Events { after, reply } => {
                drop(reply.send(control.events().after(after)));
            }
            ControlEvent::ClusterStatus(reply) => {
                drop(reply.send(control.cluster_status()));
            }
            ControlEvent::Recover { is_forced, secret, reply } => {
                let now = self.clock.now();
                let recovered = control.recover(now, is_forced, secret, effects);
                drop(reply.send(recovered));
            }
            ControlEvent::HoldUpgrade { is_held, reply } => {
                let held = control.hold_upgrade(self.clock.now(), is_held, effects);
                drop(reply.send(held.map(|()| self.hold.pending(control.upgrade_hold()))));
            }
            ControlEvent::Status(reply) => {
                self.publish_background_work(control);
                drop(reply.send(control.status(self.clock.now().elapsed)));
            }
        }
    }

    fn perform(
        &mut self,
        effects: Vec<ControlEffect>,
        control: &Control,
        connections: &mut ControlConnections,
    ) {
        for effect in effects {
            match effect {
                ControlEffect::Send { to, message } => connections.send(&to, message),
                ControlEffect::Save { version, state } => {
                    let saves = self.saves.clone();
                    let engine = Arc::downgrade(&self.engine);
                    self.save(Some(version), move || {
                        saves.save_state(&state)?;
                        // This save has raised the directory's format. Before that, the node may
                        // be rolled back to a release that cannot read value tables.
                        let protocol = state.cluster.as_ref().map(|cluster| cluster.protocol);
                        if protocol >= Some(kvorum_cluster::SAFE_DEFAULTS_PROTOCOL)
                            && let Some(engine) = engine.upgrade()
                        {
                            engine.enable_value_tables();
                        }
                        Ok(ControlInput::Saved { version })
                    });
                }
                ControlEffect::SaveCeiling { ceiling, peers } => {
                    let saves = self.saves.clone();
                    self.save(None, move || {
                        saves.save_ceilings(ceiling, &peers)?;
                        Ok(ControlInput::CeilingSaved(ceiling))
                    });
                }
                // This node has already taken over another identity.
                ControlEffect::SaveIdentity { .. } if *self.took_over.borrow() => {}
                ControlEffect::SaveIdentity { boot, in_doubt, is_blank, directory } => {
                    let saves = self.saves.clone();
                    let lost_keys = control.corruption().into();
                    self.save_identity(move || {
                        saves.change_identity(|identity| {
                            identity.boot = identity.boot.max(boot);
                            identity.in_doubt = in_doubt.map(|why| why.to_string());
                            identity.is_blank = is_blank;
                            identity.lost_keys = lost_keys;
                            identity.directory = Some(directory.to_string());
                        })
                    });
                }
                ControlEffect::TakeOver { id, boot } => self.take_over(id, boot),
                ControlEffect::Strayed { cluster } => {
                    let (engine, saves) = (Arc::clone(&self.engine), self.saves.clone());
                    split_brain::rejoin(cluster, engine, saves, self.took_over.clone());
                }
                ControlEffect::Publish(view) => {
                    if view.layout.as_ref().is_some_and(|layout| self.transfer.follow(layout)) {
                        self.post_transfer_rate();
                    }
                    self.post(|| ShardInput::View(Arc::clone(&view)));
                    self.dropped_data.on_catalog(&view.catalog);
                    self.verified_clock.update(view.fitness());
                    let previous = Arc::clone(&self.snapshot.borrow().view);
                    log::disk_stalls(&previous, &view);
                    log::conversion(&previous.catalog, &view.catalog);
                    // A step of the horizon concerns only the shards.
                    self.snapshot.send_if_modified(|snapshot| {
                        let previous = std::mem::replace(&mut snapshot.view, view);
                        let previous = Arc::unwrap_or_clone(previous).with_gc(snapshot.view.gc());
                        previous != *snapshot.view
                    });
                }
                ControlEffect::Changed { ticket, outcome } => {
                    self.changes.end(ticket, outcome);
                }
                ControlEffect::Note(note @ Note::SaveFailed { .. }) => {
                    if self
                        .save_failure_logged
                        .is_none_or(|logged| logged.elapsed() > SAVE_FAILURE_INTERVAL)
                    {
                        self.save_failure_logged = Some(Instant::now());
                        log(&note);
                    }
                }
                ControlEffect::Note(note) => log(&note),
            }
        }
    }

    /// Applies an operator's repair settings, dividing the rate among the shards.
    fn change_repair(&mut self, start: bool, bytes_per_second: Option<u64>) {
        self.repair.0 += u64::from(start);
        let run = self.repair.0;
        if let Some(rate) = bytes_per_second {
            self.repair.1 = Some(rate).filter(|rate| *rate > 0);
            let part = self.repair.1.map(|rate| self.part(rate));
            self.post(|| ShardInput::RepairRate(part));
        }
        if start {
            self.post(|| ShardInput::Repair { run });
        }
    }

    fn post_transfer_rate(&self) {
        let part = self.transfer.bytes_per_second.map(|rate| self.part(rate));
        self.post(|| ShardInput::TransferRate(part));
    }

    /// One shard's share of a rate.
    fn part(&self, rate: u64) -> u64 {
        (rate / self.mailboxes.len().max(1) as u64).max(1)
    }

    fn post(&self, input: impl Fn() -> ShardInput) {
        for mailbox in self.mailboxes.iter() {
            mailbox.post([Mail::Input(input())]);
        }
    }

    /// Writes on a blocking thread, so that disk I/O does not delay gossip. `version` is set when
    /// saving the cluster state.
    fn save(
        &self,
        version: Option<u64>,
        write: impl FnOnce() -> std::io::Result<ControlInput> + Send + 'static,
    ) {
        let own = self.own.clone();
        let disk = Arc::clone(&self.disk);
        let clock = self.clock;
        tokio::task::spawn_blocking(move || {
            let failed = |error: std::io::Error| ControlInput::SaveFailed {
                version,
                error: error.to_string(),
            };
            disk.saves.start(clock.elapsed());
            let input = write().unwrap_or_else(failed);
            disk.saves.finish(clock.elapsed());
            // Sending fails only when the node has stopped.
            let _ = own.blocking_send(input);
        });
    }

    fn save_identity(&self, write: impl FnOnce() -> Result<(), DataDirError> + Send + 'static) {
        let own = self.own.clone();
        tokio::task::spawn_blocking(move || {
            let saved = write().map_err(|error| error.to_string());
            let _ = own.blocking_send(ControlInput::IdentitySaved(saved));
        });
    }

    /// Saves the id of the member that this node replaces. The node then restarts with that
    /// identity.
    fn take_over(&self, id: NodeId, boot: u64) {
        match self.saves.change_identity(|identity| identity.take_over(id, boot)) {
            Ok(()) => {
                tracing::warn!(
                    %id,
                    "a member with this name is down, and its data directory is lost or not here: \
                     this node takes its place and restarts as a recovering node"
                );
                self.took_over.send_replace(true);
            }
            Err(error) => {
                tracing::error!(
                    "cannot take the place of member {id}: {error}; fix the cause and restart this \
                     node"
                );
            }
        }
    }

    fn measure_store(&self) {
        let (engine, own) = (Arc::clone(&self.engine), self.own.clone());
        tokio::task::spawn_blocking(move || {
            let _ = own.blocking_send(ControlInput::StoreSize(engine.size_bytes()));
        });
    }

    /// Refreshes the snapshot's garbage collection and verification, without waking its watchers.
    fn publish_background_work(&self, control: &Control) {
        let gc = control.gc_status();
        let verification = Arc::new(control.verify_status());
        self.snapshot.send_if_modified(|snapshot| {
            snapshot.gc = gc;
            snapshot.verification = verification;
            false
        });
    }

    /// Refreshes the snapshot's problems, without waking its watchers.
    fn publish_problems(&self, control: &Control) {
        let problems = control.health().problems;
        for problem in &problems {
            // The control plane has no notes for these.
            let is_logged =
                matches!(problem.kind, ProblemKind::DiskStalled | ProblemKind::ClocksDisagree);
            if is_logged && !self.snapshot.borrow().problems.contains(&problem.kind) {
                tracing::error!("{}", problem.message);
            }
        }
        let problems = problems.iter().map(|problem| problem.kind).collect();
        self.snapshot.send_if_modified(|snapshot| {
            snapshot.problems = problems;
            false
        });
    }

    fn publish_connection(&self, input: &ControlInput) {
        let (ControlInput::LaneUp(address) | ControlInput::LaneDown(address)) = input else {
            return;
        };
        self.snapshot.send_if_modified(|Snapshot { view, disconnected, .. }| {
            let has_changed = match input {
                ControlInput::LaneUp(_) => disconnected.remove(address),
                _ => disconnected.insert(Arc::clone(address)),
            };
            let is_member =
                |peer: &Address| view.members.values().any(|member| member.peer == *peer);
            disconnected.retain(is_member);
            has_changed && is_member(address)
        });
    }

    fn publish_snapshot(&mut self, control: &Control) {
        self.credentials.follow(control.cluster_state().as_deref());
        self.hold.save(control.upgrade_hold());
        let not_admitted = control.not_admitted_because();
        if not_admitted != self.admission_logged {
            not_admitted.iter().for_each(|why| tracing::warn!("{why}"));
            self.admission_logged = not_admitted;
        }
        self.snapshot.send_if_modified(|snapshot| {
            let (serving, ready) = (control.is_serving(), control.is_ready());
            let why = control.not_ready_because();
            let cluster = control.cluster_state();
            let duplicate_of = control.duplicate_of();
            let mut changed = (snapshot.serving, snapshot.ready) != (serving, ready)
                || snapshot.cluster.is_some() != cluster.is_some()
                || snapshot.duplicate_of != duplicate_of
                || snapshot.not_ready_because.as_deref() != why.as_deref();
            (snapshot.serving, snapshot.ready) = (serving, ready);
            snapshot.not_ready_because = why.map(Into::into);
            if ready && snapshot.unreached_because.is_some() {
                snapshot.unreached_because = control.unreached_because().map(Into::into);
                changed |= snapshot.unreached_because.is_none();
            }
            snapshot.cluster = cluster;
            snapshot.duplicate_of = duplicate_of;
            snapshot.protocol = control.protocol();
            snapshot.figures = control.figures();
            snapshot.in_step = control.in_step();
            changed
        });
        let last = control.events().last();
        self.last_event.send_if_modified(|logged| std::mem::replace(logged, last) != last);
    }
}

fn relocation_state(control: &Control, name: &str) -> Option<RelocationState> {
    let cluster = control.cluster_state()?;
    let keyspace = cluster.catalog.by_name(name)?.id;
    Some(RelocationState {
        cluster,
        status: control.relocation_status(keyspace),
        lasting_copies: control.lasting_copies(keyspace),
    })
}
