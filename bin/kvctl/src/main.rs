//! `kvctl`, Kvorum's command-line client. This file dispatches the arguments to a command, and maps
//! its result to an exit code. The commands are in `data`, `transfer`, `backup`, `cluster`,
//! `security`, `inspect`, `monitor` and `context`. Their screens are in `kvorum_inspect::internal`.

mod args;
mod backup;
mod cert;
mod cluster;
mod context;
mod data;
mod inspect;
mod monitor;
mod output;
mod security;
mod target;
mod transfer;

use std::process::ExitCode;

use kvorum_cli::{Failure, Program};

use args::{Args, Command};
use cluster::keyspace::KeyspaceCommand;
use output::failure;
use target::Target;

const KVCTL: Program = Program("kvctl");

fn main() -> ExitCode {
    kvorum_cli::signals::keep_default_actions();
    let line: Vec<_> = std::env::args_os().collect();
    let (output, result) = match args::parse(line.iter().cloned()) {
        Ok(args) => (args.global.output, run(args)),
        Err(error) => {
            (failure::requested_output(&line), KVCTL.help(&error, &line, args::definition()))
        }
    };
    result.unwrap_or_else(|failure| failure::report(failure, output))
}

fn run(args: Args) -> Result<ExitCode, Failure> {
    if let Command::Context { command } = args.command {
        return context::run(args.global, command).map(|()| ExitCode::SUCCESS);
    }
    if let Command::Cert { command } = args.command {
        return cert::run(command, args.global.output).map(|()| ExitCode::SUCCESS);
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Failure::other(format!("cannot start: {error}")))?;
    let result = runtime.block_on(command(args));
    // A thread may still be waiting for standard input.
    runtime.shutdown_background();
    result
}

async fn command(args: Args) -> Result<ExitCode, Failure> {
    if let Command::Backup { command } = args.command {
        return backup::run(args.global, command).await.map(|()| ExitCode::SUCCESS);
    }
    if let Command::Completions(completions) = args.command {
        let done = args::completions::run(completions, args.global.output).await;
        return done.map(|()| ExitCode::SUCCESS);
    }
    if let Command::Lock(lock) = args.command {
        return data::lock::run(args.global, lock).await;
    }
    let target = match &args.command {
        Command::Keyspace { command: KeyspaceCommand::Convert(_) } | Command::Watch(_) => {
            Target::with_failover(args.global).await?
        }
        Command::Keyspace { command: KeyspaceCommand::Alter(alter) }
            if alter.settings.replication.is_some() =>
        {
            Target::with_failover(args.global).await?
        }
        Command::Import(import) if import.follow => Target::with_failover(args.global).await?,
        command => Target::new(args.global, command.retry(), command.retry_indeterminate()).await?,
    };
    let done = match args.command {
        Command::Put(put) => data::put::run(&target, put).await,
        Command::Get(get) => data::get::run(&target, get).await,
        Command::Del(del) => data::del::run(&target, del).await,
        Command::Cas(cas) => data::atomic::compare_and_set(&target, cas).await,
        Command::Incr(incr) => data::atomic::increment(&target, incr).await,
        Command::Txn(txn) => data::txn::run(&target, txn).await,
        Command::Watch(watch) => data::watch::run(&target, watch).await,
        Command::Scan(scan) => data::scan::run(&target, scan).await,
        Command::Range(range) => data::scan::range(&target, range).await,
        Command::Count(count) => data::count::run(&target, count).await,
        Command::Import(import) => transfer::import::run(&target, import).await,
        Command::Export(export) => transfer::export::run(&target, export).await,
        Command::Restore(restore) => backup::restore::run(&target, restore).await,
        Command::Cluster { command } => cluster::metadata::run(&target, command).await,
        Command::Node { command, wait } => cluster::node::run(&target, command, wait).await,
        Command::Autoscale(args) => cluster::autoscale::run(&target, args).await,
        Command::Layout { command } => cluster::layout::run(&target, command).await,
        Command::Keyspace { command } => cluster::keyspace::run(&target, command).await,
        Command::User { command } => security::user::run(&target, command).await,
        Command::Token { command } => security::token::run(&target, command).await,
        Command::Security { command } => security::policy::run(&target, command).await,
        Command::Whoami => security::user::who_am_i(&target).await,
        Command::Status(args) if args.watch => inspect::watch::run(&target, args.interval).await,
        Command::Status(args) => inspect::members::status(&target, args.wide).await,
        Command::Health { wait } => inspect::health::run(&target, wait).await,
        Command::Events => monitor::events::run(&target).await,
        Command::Top(top) => monitor::top::run(&target, top).await,
        Command::Hotkeys(args) => monitor::hot_keys::run(&target, args).await,
        Command::Bigkeys(args) => monitor::causes::big_keys(&target, args).await,
        Command::Clients(args) => monitor::causes::clients(&target, args).await,
        Command::Disk(args) => monitor::causes::disk(&target, args).await,
        Command::DebugBundle(args) => monitor::bundle::run(&target, args).await,
        Command::Version => inspect::members::version(&target).await,
        Command::Ring { key } => inspect::key::ring(&target, key).await,
        Command::Trace { key, value } => inspect::key::trace(&target, key, value).await,
        Command::Why { key } => inspect::key::why(&target, key).await,
        Command::Hints => inspect::members::hints(&target).await,
        Command::Repair(repair) => cluster::repair::run(&target, repair).await,
        Command::History(command) => cluster::history::run(&target, command).await,
        Command::Compact { nodes } => cluster::compact::run(&target, &nodes).await,
        Command::Verify => inspect::members::verify(&target).await,
        Command::Backup { .. }
        | Command::Cert { .. }
        | Command::Completions(_)
        | Command::Context { .. }
        | Command::Lock(_) => {
            unreachable!("they are dispatched without a client")
        }
    };
    done.map(|()| ExitCode::SUCCESS)
}
