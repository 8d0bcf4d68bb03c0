//! One of two data centres is cut off or down while the other takes writes. When it returns, its
//! reads must find those writes, and each of them must cross the link about once.

use core::time::Duration;

use kvorum_cluster::Consistency;
use kvorum_history::{OpId, Outcome};
use kvorum_node::Lane;
use kvorum_wire::v1::frame::Message;

use crate::disk::store::CrashKind;
use crate::environment::event::{Event, HostIndex};
use crate::environment::network::{Cut, HostSet};
use crate::faults::{Fault, Trouble};
use crate::workload::KeyIndex;
use crate::world::World;
use crate::world::heal::TIMEOUT;

/// The time in which the nodes take cursors on each other, or notice a failure.
const SETTLING: Duration = Duration::from_secs(12);
/// The time in which gossip tells every node of the return.
const DETECTION: Duration = Duration::from_secs(5);

impl World {
    /// The seed modulo 3 chooses between a crash, a cut, and a cut with writes on both sides.
    pub(in crate::world) fn run_returning_centre(&mut self) {
        let kind = self.config.seed % 3;
        let [near, far] = [0, 1].map(|centre| self.hosts_in(centre));
        let set = |hosts: &[HostIndex]| hosts.iter().copied().fold(HostSet::EMPTY, HostSet::with);
        let keys: Vec<KeyIndex> = (0..self.clients.keys().len()).collect();
        self.write_each(&keys, &near);
        self.run_to(self.env.now + SETTLING);

        let cut = Cut { from: set(&near), to: set(&far), both_ways: true, reset: true };
        let trouble = Trouble { id: 0, at: self.env.now, lasts: SETTLING, fault: Fault::Cut(cut) };
        if kind == 0 {
            for host in &far {
                self.take_down(*host, CrashKind::PowerLost);
            }
        } else {
            self.schedule.push(trouble);
            self.begin(trouble);
        }
        self.run_to(self.env.now + SETTLING);
        let (of_far, of_near) = keys.split_at(if kind == 2 { keys.len() / 4 } else { 0 });
        let near_writes = self.write_each(of_near, &near);
        let far_writes = self.write_each(of_far, &far);

        // Repair is held up, so that only the reads' own detour can find the writes.
        let until = self.env.now + DETECTION + 2 * TIMEOUT;
        self.slow_repair = Some((HostSet::first(self.hosts.len()), until));
        self.crossed_records = Some(0);
        if kind == 0 {
            for host in &far {
                self.release(*host);
            }
        } else {
            self.end(trouble);
        }
        self.run_to(self.env.now + DETECTION);
        // Reads repair their keys, so most are left to anti-entropy.
        self.expect_fresh_reads(&near_writes[..near_writes.len().min(8)], &far);
        self.expect_fresh_reads(&far_writes[..far_writes.len().min(4)], &near);

        self.expect_honest_health();
        let crossed = self.crossed_records.take().unwrap_or_default();
        if crossed > keys.len() * 5 / 4 {
            let what = format!("{crossed} records have crossed for {} missed writes", keys.len());
            self.fail_stage("crossings", &what);
        }
    }

    /// Writes each key through one of the hosts, and returns the acknowledged writes.
    fn write_each(&mut self, keys: &[KeyIndex], hosts: &[HostIndex]) -> Vec<(KeyIndex, OpId)> {
        let level = self.config.levels.write;
        let mut writes = Vec::new();
        for key in keys {
            let host = hosts[key % hosts.len()];
            let write = self.clients.write_once(host, *key, level, TIMEOUT, &mut self.env);
            self.run_until(2 * TIMEOUT, |world| *world.clients.outcome(write) != Outcome::Pending);
            if matches!(self.clients.outcome(write), Outcome::Written { .. }) {
                writes.push((*key, write));
            }
        }
        writes
    }

    fn expect_fresh_reads(&mut self, writes: &[(KeyIndex, OpId)], hosts: &[HostIndex]) {
        let level = self.config.levels.read;
        let mut reads = Vec::new();
        for (key, write) in writes {
            let host = hosts[key % hosts.len()];
            let Self { clients, env, .. } = self;
            let read = clients.read_once(host, *key, level, Consistency::Strict, TIMEOUT, env);
            reads.push((read, *write));
        }
        self.run_to(self.env.now + TIMEOUT);
        for (read, write) in reads {
            // The write may be a delete, so any other value is the stale one.
            if let Outcome::Read(values) = self.clients.outcome(read)
                && values.iter().any(|value| *value != write)
            {
                return self.fail_stage("freshness", &format!("{read:?} has missed {write:?}"));
            }
        }
    }

    /// Counts the records that repair sends from one data centre to another, if a stage wants that.
    pub(in crate::world) fn count_crossing(&mut self, event: &Event) {
        if let Some(count) = &mut self.crossed_records
            && let Event::Peer { route, lane: Lane::Bulk, packet, .. } = event
            && self.config.centre(route.from.0) != self.config.centre(route.to.0)
        {
            match packet.decode().message {
                Some(Message::FetchReply(page)) => *count += page.rows.len(),
                Some(Message::Write(_)) => *count += 1,
                _ => {}
            }
        }
    }
}
