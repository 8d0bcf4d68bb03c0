//! Starts the gray faults, and checks that a strong keyspace makes progress during one of them.

use core::time::Duration;

use super::World;
use crate::environment::event::{Event, HostIndex};
use crate::gray::{GrayFault, GraySchedule, GrayTrouble};
use crate::strong::StrongScenario;
use crate::strong::clients::Final;
use crate::strong::violation::StrongViolationKind;
use crate::workload::KeyIndex;

const PROBE_INTERVAL: Duration = Duration::from_millis(50);

/// What updates through intact nodes may take during a fault.
struct Bounds {
    /// The time after the start of the fault from which each must succeed.
    settling: Duration,
    timeout: Duration,
}

const HUNG_DISK: Bounds =
    Bounds { settling: Duration::from_secs(3), timeout: Duration::from_secs(1) };
/// An election and the recovery of a journal wait for the leader's disk a few times.
const SLOW_LEADER_DISK: Bounds =
    Bounds { settling: Duration::from_secs(3), timeout: Duration::from_secs(2) };
/// Gossip needs several rounds to measure every link. An update may wait for a forward, an
/// election, a read and two proposals.
const WIDE_AREA: Bounds =
    Bounds { settling: Duration::from_secs(10), timeout: Duration::from_secs(10) };

/// An update that tests for progress.
struct Probe {
    session: usize,
    host: HostIndex,
    key: KeyIndex,
    /// The time since the start of the fault.
    after: Duration,
}

impl World {
    pub(super) fn schedule_gray_faults(&mut self, until: Duration) {
        let leader = self.first_replicas().first().copied().unwrap_or(0);
        let schedule =
            GraySchedule::new(&self.config, self.env.strong, self.env.now, until, leader);
        self.schedule.extend(&schedule.general);
        self.env.watch.unverifiable_lead = schedule.max_clock_lead();
        self.env.coverage.wrong_clocks += u64::from(schedule.has_wrong_clock());
        for trouble in &schedule.troubles {
            self.env.queue.push(trouble.at, Event::GrayBegins(*trouble));
        }
        self.env.gray = schedule;
    }

    pub(super) fn begin_gray_fault(&mut self, trouble: GrayTrouble) {
        self.env.trace.record(self.env.now, format_args!("{trouble}"));
        if let GrayFault::LostLogTail(host) = trouble.fault {
            self.lose_log_tail(host, trouble);
        }
    }

    /// In a scenario with a single gray fault, sends updates through the intact nodes while it
    /// lasts, and reports the last that fails after the settling time.
    pub(super) fn expect_progress(&mut self) {
        let Bounds { settling, timeout } = match self.env.strong.and_then(|strong| strong.scenario)
        {
            Some(StrongScenario::HungDisk) => HUNG_DISK,
            Some(StrongScenario::WideArea) => WIDE_AREA,
            Some(StrongScenario::SlowLeaderDisk) => SLOW_LEADER_DISK,
            _ => return,
        };
        let Some(&GrayTrouble { at, until, fault, .. }) = self.env.gray.troubles.first() else {
            return;
        };
        let mut intact: Vec<HostIndex> = (0..self.hosts.len()).collect();
        intact.retain(|other| !matches!(fault, GrayFault::HungDisk { host, .. } if host == *other));
        self.run_to(at);
        let mut probes = Vec::new();
        while self.env.now + timeout < until {
            let run = self.strong.as_mut().expect("the keyspace is strong");
            let host = intact[run.random.index(intact.len())];
            let key = probes.len() % self.config.keys;
            let session = run.clients.ask(host, Final::Write(key), timeout, &mut self.env);
            probes.push(Probe { session, host, key, after: self.env.now - at });
            self.run_to(self.env.now + PROBE_INTERVAL);
        }
        self.run_to(until);
        let clients = &mut self.strong.as_mut().expect("the keyspace is strong").clients;
        let has_failed = |probe: &Probe| clients.has_succeeded(probe.session) != Some(true);
        let Some(Probe { session, host, key, after }) = probes.into_iter().rfind(has_failed) else {
            return;
        };
        self.env.coverage.outage_ms = (after + timeout).as_millis() as u64;
        if after >= settling {
            let account =
                format!("an update by client {session} at n{host} failed {after:?} into {fault:?}");
            clients.history.report(StrongViolationKind::NoProgress, key, account);
        }
    }
}
