//! `floors scale`: the cost of larger values, more records and more nodes. A default cluster and
//! one that differs in a single parameter run side by side, and are measured in alternating rounds.

use std::path::Path;

use anyhow::Result;

use crate::args::{Load, ScaleArgs, Workload};
use crate::cluster::{Cluster, NODES, program};
use crate::kvbench::Kvbench;
use crate::report::{Report, median};

#[derive(Debug, Clone, Copy)]
struct Shape {
    nodes: usize,
    records: u64,
    value_size: u16,
}

/// A cluster with its records.
struct Loaded {
    cluster: Cluster,
    kvbench: Kvbench,
    load: Load,
}

pub(crate) fn scale(args: &ScaleArgs) -> Result<()> {
    let trial = &args.trial;
    let kvnode = program("kvnode", trial.kvnode.as_deref())?;
    let base = Shape { nodes: NODES, records: trial.records, value_size: trial.load.value_size };
    let usual = Loaded::start(args, &kvnode, base)?;
    let shapes = (args.to_value_size.iter().map(|&value_size| Shape { value_size, ..base }))
        .chain(args.to_records.iter().map(|&records| Shape { records, ..base }))
        .chain(args.to_nodes.iter().map(|&nodes| Shape { nodes, ..base }));
    println!(
        "medians of {} alternating rounds, relative to {NODES} nodes with {} records of {} B",
        trial.rounds, base.records, base.value_size
    );
    println!("nodes    records  bytes         ops/s  ratio  server us  ratio");
    for shape in shapes {
        let other = Loaded::start(args, &kvnode, shape)?;
        for workload in [Workload::Get, Workload::Put] {
            let round = |_| Ok([usual.run(workload)?, other.run(workload)?]);
            let rounds: Vec<_> = (0..trial.rounds.get()).map(round).collect::<Result<_>>()?;
            let (speed, of_speed) = beside(&rounds, |report| report.throughput);
            let (cost, of_cost) = beside(&rounds, |report| report.server_cpu_us_per_op);
            let (Shape { nodes, records, value_size }, name) = (shape, workload.name());
            println!(
                "{nodes:5} {records:10} {value_size:6}  {name} {speed:8.0} {of_speed:6.2} \
                 {cost:10.1} {of_cost:6.2}"
            );
        }
    }
    Ok(())
}

/// The median of a metric for the second cluster, and the median of its ratio to the first.
fn beside(rounds: &[[Report; 2]], figure: fn(&Report) -> f64) -> (f64, f64) {
    let ratios = rounds.iter().map(|[usual, other]| figure(other) / figure(usual));
    (median(rounds.iter().map(|[_, other]| figure(other))), median(ratios))
}

impl Loaded {
    fn start(ScaleArgs { trial, .. }: &ScaleArgs, kvnode: &Path, shape: Shape) -> Result<Self> {
        let Shape { nodes, records, value_size } = shape;
        let kvbench = Kvbench::new(program("kvbench", trial.kvbench.as_deref())?, records);
        let cluster = Cluster::start(kvnode, trial.engine, nodes)?;
        let load = Load { value_size, ..trial.load.clone() };
        kvbench.load(&cluster.endpoints, value_size)?;
        cluster.settle()?;
        Ok(Self { cluster, kvbench, load })
    }

    fn run(&self, workload: Workload) -> Result<Report> {
        let Cluster { endpoints, processes, .. } = &self.cluster;
        self.kvbench.measure(endpoints, processes, &self.load, workload.name(), false)
    }
}
