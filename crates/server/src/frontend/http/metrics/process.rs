//! The metrics of the process, under the names that all Prometheus client libraries use.

use crate::host::cpu;
use kvorum_engine::{Figure, Unit};

pub(super) fn figures() -> Vec<Figure> {
    let start = Figure::gauge("process_start_time", "When this process started, in Unix time", 0);
    let start = start.with_value(cpu::start_time().as_secs_f64());
    let used = cpu::cpu_time().map(|time| {
        Figure::counter("process_cpu", "User and system CPU time of this process", 0)
            .with_value(time.as_secs_f64())
    });
    [start].into_iter().chain(used).map(|figure| figure.with_unit(Unit::Seconds)).collect()
}
