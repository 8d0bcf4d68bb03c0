//! The faults under which the acceptance checks run applications.

use rustix::process::Signal;

use crate::harness::Cluster;

/// Restarts, kills and freezes each node in turn. `work` runs as soon as the fault has begun, and
/// gets its number, from 1.
pub(super) fn during_each_fault(cluster: &mut Cluster, mut work: impl FnMut(&Cluster, usize)) {
    let count = cluster.nodes.len();
    let mut number = 0;
    for signal in [Signal::TERM, Signal::KILL, Signal::STOP] {
        for index in 0..count {
            cluster.nodes[index].process().signal(signal);
            number += 1;
            work(cluster, number);
            let node = &mut cluster.nodes[index];
            if signal == Signal::STOP {
                node.process().signal(Signal::CONT);
            } else {
                node.process().wait();
                node.restart();
            }
            cluster.wait_until_up(count);
        }
    }
}
