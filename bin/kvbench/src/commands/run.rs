//! `kvbench run`: measures a workload once, repeatedly, or at one rate after another.

use std::sync::Arc;

use kvorum_client::Credentials;
use kvorum_loadgen::driver::{Benchmark, Run, RunOptions};
use kvorum_loadgen::report::{self, Comparison, SavedReport};
use kvorum_loadgen::target::Connections;

use super::load::load_dataset;
use crate::Error;
use crate::args::RunArgs;
use crate::terminal::{Progress, print};

pub(crate) async fn run(args: &RunArgs, credentials: Credentials) -> Result<(), Error> {
    let options = options(args, credentials);
    // All arguments are checked before the load overwrites any record.
    let baseline = args.against.as_deref().map(SavedReport::read).transpose()?;
    if let Some(page) = &args.html {
        report::check_plot_path(page)?;
    }
    let mut benchmark = Benchmark::new(options.clone(), Arc::new(Progress::default()))?;
    benchmark.connect().await?;
    if args.target.needs_check() && (args.load || options.workload.writes()) {
        options.target.check_for_foreign_data(options.dataset).await?;
    }
    if args.load {
        load_dataset(&options.target, options.dataset, options.clients).await?;
    }
    if let Some(condition) = &args.find_rate {
        let (mut best, result) = benchmark.find_rate(condition, print).await?;
        return print(format_args!("{best}{result}")).and(finish(&mut best));
    }

    // From here on, a failed step does not prevent the later ones.
    let (run, written) = if args.repeat.get() == 1 {
        let mut run = benchmark.run().await?;
        let written = print(&run).and(finish(&mut run));
        (run, written)
    } else {
        let times = args.repeat;
        let print_run = |number, run: &Run| print(format_args!("run {number} of {times}\n{run}"));
        let mut median = benchmark.repeat(times, print_run).await?;
        let written = finish(&mut median).and(print(median.report().repeat_summary()));
        (median, written)
    };
    let plotted = args.html.as_deref().map_or(Ok(()), |page| {
        Ok(report::plot(page, &[(format!("workload {}", run.workload()), run.report())])?)
    });
    let compared = baseline.as_ref().map_or(Ok(()), |baseline| {
        let names = ["before".into(), "now".into()];
        print(format_args!("\n{}", Comparison::new(names, baseline, &run.report())))
    });
    written.and(plotted).and(compared)?;
    run.check(&args.assert)?;
    if let (Some(limit), Some(baseline)) = (&args.max_regression, &baseline) {
        limit.check(baseline, &run.report())?;
    }
    Ok(())
}

fn finish(run: &mut Run) -> Result<(), Error> {
    Ok(run.finish()?)
}

fn options(args: &RunArgs, credentials: Credentials) -> RunOptions {
    let mut workload = args.workload.clone();
    if let Some(distribution) = args.distribution {
        workload = workload.with_distribution(distribution.into());
    }
    if let Some(skew) = args.skew {
        workload = workload.with_skew(skew);
    }
    let mut options =
        RunOptions::new(args.target.to_target(credentials), args.target.to_dataset(), workload);
    options.target.read_level = args.read;
    options.clients = args.clients;
    options.watchers = args.watchers;
    options.consumers = args.consumers.unwrap_or(options.consumers);
    options.connections = match args.connections {
        _ if args.own_connections => Connections::PerClient,
        Some(number) => Connections::Shared(number.get()),
        None => Connections::PerNode,
    };
    options.duration = args.duration;
    options.ops = args.ops;
    options.warm_up = args.warm_up;
    options.start_at = args.start_at;
    options.rate = args.rate;
    options.retries = !args.no_retries;
    options.chaos = args.chaos.clone();
    options.handle_signals = true;
    options.report = args.report.clone();
    options.hdr_log = args.hdr_log.clone();
    options.history = args.record.clone();
    options
}
