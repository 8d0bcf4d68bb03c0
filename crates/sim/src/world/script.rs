//! Executes a [`StrongScript`] in place of the random workload and faults.

use core::time::Duration;
use std::sync::Arc;

use kvorum_cluster::ConversionPhase;
use kvorum_control::{ClusterChange, LayoutRequest, NodeChange};
use kvorum_ring::PartitionId;

use super::World;
use crate::environment::event::{Event, HostIndex};
use crate::environment::network::HostSet;
use crate::faults::{Fault, Trouble};
use crate::strong::script::StrongScript;
use crate::strong::script::step::{Node, Step, Traffic};
use crate::strong::violation::StrongViolationKind;

/// The timeout of a call, which leaves time for an election, and of an operator's command.
const TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout of a request that spans several steps.
const LONG_TIMEOUT: Duration = Duration::from_secs(30);

/// A rule that drops or holds back events.
pub(super) struct Filter {
    traffic: Traffic,
    from: HostSet,
    to: HostSet,
    /// `None` if the events are dropped.
    held: Option<Vec<Event>>,
}

impl World {
    pub(super) fn run_script(&mut self, script: StrongScript) {
        let view = self.hosts[0].running().0.view();
        let replicas = view.replicas(PartitionId(0)).map(|it| self.env.host_of(it.id));
        let mut cast: Vec<HostIndex> = replicas.collect();
        cast.extend((0..self.hosts.len()).find(|host| !cast.contains(host)));
        self.env.trace.record(self.env.now, format_args!("A, B, C and D are nodes {cast:?}"));
        for step in script.steps() {
            self.env.trace.record(self.env.now, format_args!("script: {step:?}"));
            self.take_step(step, |node| cast[node as usize]);
        }
        self.allow(|_| true);
        self.hosts.iter_mut().for_each(|host| host.disk.clear_faults());
        self.await_rebalancing();
    }

    /// Applies the script's filters to an event. Returns the event if it happens now.
    pub(super) fn filter(&mut self, event: Event) -> Option<Event> {
        let applies = |it: &&mut Filter| {
            let ends = it.traffic.ends_of(&event);
            ends.is_some_and(|(from, to)| it.from.contains(from) && it.to.contains(to))
        };
        match self.filters.iter_mut().rev().find(applies) {
            Some(Filter { held: Some(held), .. }) => held.push(event),
            Some(_) => self.env.stats.dropped += 1,
            None => return Some(event),
        }
        None
    }

    fn take_step(&mut self, step: Step, host: impl Fn(Node) -> HostIndex) {
        let hosts =
            |nodes: &[Node]| nodes.iter().map(|it| host(*it)).fold(HostSet::EMPTY, HostSet::with);
        let name = |node| Arc::from(format!("n{}", host(node)));
        let trouble = |fault| Trouble { id: 0, at: Duration::ZERO, lasts: Duration::ZERO, fault };
        match step {
            Step::Call(node, action) | Step::Expect(node, action) | Step::Begin(node, action) => {
                let waits = !matches!(step, Step::Begin(..));
                let timeout = if waits { TIMEOUT } else { LONG_TIMEOUT };
                let clients = &mut self.strong.as_mut().expect("the keyspace is strong").clients;
                let session = clients.act(host(node), action, timeout, &mut self.env);
                self.run_until(2 * TIMEOUT, |world| {
                    !waits || world.strong_run().clients.has_succeeded(session).is_some()
                });
                let clients = &mut self.strong_run().clients;
                if matches!(step, Step::Expect(..)) && clients.has_succeeded(session) != Some(true)
                {
                    let account = format!("{step:?} has failed");
                    clients.history.report(StrongViolationKind::NoProgress, 0, account);
                }
            }
            Step::FillDisks => (0..self.hosts.len()).for_each(|host| self.set_disk_low(host, true)),
            Step::Convert(placement) => {
                self.request_placement(placement);
                self.run_until(2 * TIMEOUT, |world| {
                    world.processes().all(|process| {
                        let running = process.view().catalog.conversion();
                        running.is_some_and(|running| running.phase == ConversionPhase::Copying)
                    })
                });
            }
            Step::Wait(seconds) => self.run_to(self.env.now + Duration::from_secs(seconds)),
            Step::WaitMillis(millis) => self.run_to(self.env.now + Duration::from_millis(millis)),
            Step::ExpectMessages(node) => self.env.messages.expect_all(host(node)),
            Step::Drop(traffic, from, to) | Step::Hold(traffic, from, to) => {
                let held = matches!(step, Step::Hold(..)).then(Vec::new);
                self.filters.push(Filter { traffic, from: hosts(from), to: hosts(to), held });
            }
            Step::Allow(traffic) => self.allow(|filter| filter.traffic == traffic),
            Step::Restart(node) => self.begin_and_end(trouble(Fault::Crash(hosts(&[node])))),
            Step::LoseDisk(node) => self.begin_and_end(trouble(Fault::LostDisk(host(node)))),
            Step::BackUp(node) => self.begin(trouble(Fault::RestoredDisk(host(node)))),
            Step::Restore(node) => self.end(trouble(Fault::RestoredDisk(host(node)))),
            Step::StickState(node) => self.begin(trouble(Fault::StuckState(host(node)))),
            Step::UnstickState(node) => self.end(trouble(Fault::StuckState(host(node)))),
            Step::RaiseVersionFloor(node) => self.raise_floor(host(node)),
            Step::Leave(node) => {
                let change = NodeChange::Leave { names: vec![name(node)], is_forced: false };
                self.command(host(Node::B), change);
            }
            Step::Replace(old, new) => {
                self.command(host(Node::B), NodeChange::Replace { old: name(old), new: name(new) });
            }
        }
    }

    fn allow(&mut self, ends: impl FnMut(&mut Filter) -> bool) {
        for event in self.filters.extract_if(.., ends).filter_map(|it| it.held).flatten() {
            self.env.after(Duration::ZERO, event);
        }
    }

    fn begin_and_end(&mut self, trouble: Trouble) {
        self.begin(trouble);
        self.end(trouble);
    }

    pub(super) fn command(&mut self, host: HostIndex, change: NodeChange) {
        let ticket = self.env.identities.next();
        let request = LayoutRequest::from(change).forced().confirming_loss();
        self.commands.insert(ticket);
        let (process, disk) = self.hosts[host].running();
        let change = ClusterChange::Layout(request);
        process.propose(ticket, change, TIMEOUT, disk, &mut self.env);
    }
}
