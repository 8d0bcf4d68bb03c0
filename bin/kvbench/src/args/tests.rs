//! Tests of command-line parsing.

use std::path::PathBuf;
use std::time::Duration;

use clap::CommandFactory;
use kvorum_client::Level;

use super::*;

fn parse(line: &str) -> Result<Args, clap::Error> {
    super::parse(line.split(' ').map(OsString::from))
}

#[test]
fn the_definition_is_consistent() {
    Args::command().debug_assert();
}

#[test]
fn run_flags_are_parsed() {
    let line = "kvbench run -e a:1,b:2 --workload b --records 1000 --value-size 1KiB --clients \
                64 --duration 5s --warm-up 0s --rate 5000 --distribution uniform -r one -w all \
                --own-connections --report x.json";
    let words: Vec<&str> = line.split_whitespace().collect();
    let Command::Run(run) = parse(&words.join(" ")).unwrap().command else {
        panic!("expected the run command")
    };
    assert_eq!(run.target.cluster.endpoints, ["a:1", "b:2"]);
    assert_eq!(
        (run.target.records, run.target.to_dataset().value_size, run.clients.get()),
        (1000, "1024".parse().unwrap(), 64)
    );
    assert_eq!((run.duration, run.warm_up), (Some(Duration::from_secs(5)), Duration::ZERO));
    assert_eq!(
        (run.rate, run.read, run.target.cluster.write),
        (Some("5000".parse().unwrap()), Some(Level::One), Some(Level::All))
    );
    assert!(run.own_connections && run.connections.is_none() && run.ops.is_none());
}

#[test]
fn run_has_defaults_and_loads_unless_records_is_given() {
    let run = |line| match parse(line).unwrap().command {
        Command::Run(run) => run,
        other => panic!("{other:?}"),
    };
    let plain = run("kvbench run");
    assert_eq!((plain.load, plain.duration), (true, Some(Duration::from_secs(10))));
    assert_eq!(
        (plain.target.records, plain.target.to_dataset().value_size),
        (10_000, "100".parse().unwrap())
    );
    let named = run("kvbench run --records 10000 --ops 5");
    assert_eq!((named.load, named.duration), (false, None));
}

#[test]
fn a_load_has_a_default_size_and_an_endpoint_the_port_of_its_target() {
    for (flags, endpoint) in [
        ("-e db1.example", "db1.example:7400"),
        ("-e http://db1:7410/ --target http", "db1:7410"),
        ("-e :secret@db1 --target redis", ":secret@db1:6379"),
        ("-e db1 --target cassandra", "db1:9042"),
    ] {
        let args = parse(&format!("kvbench load --records 10 {flags}")).unwrap();
        let Command::Load(load) = args.command else { panic!("expected the load command") };
        assert_eq!(load.target.cluster.endpoints, [endpoint]);
        assert_eq!(load.target.to_dataset().value_size, "100".parse().unwrap());
    }
}

#[test]
fn a_history_may_come_from_standard_input() {
    let Command::Check(check) = parse("kvbench check - --model set -o json").unwrap().command
    else {
        panic!()
    };
    assert_eq!(
        (check.history, check.model, check.output),
        (PathBuf::from("-"), Model::Set, Output::Json)
    );
}

#[test]
fn invalid_command_lines_are_rejected() {
    let run = "kvbench run --workload a --records 10 --value-size 10 --clients 1";
    assert!(parse(&format!("{run} --ops 5")).is_ok());
    for line in [
        "kvbench".to_owned(),
        "kvbench load".to_owned(),
        "kvbench check".to_owned(),
        "kvbench check h.jsonl".to_owned(),
        "kvbench check h.jsonl --model queue".to_owned(),
        "kvbench check h.jsonl --model set -o yaml".to_owned(),
        "kvbench load --records 0 --value-size 10".to_owned(),
        "kvbench load --records 10 --value-size 10 --clients 0".to_owned(),
        "kvbench load --records 10 --value-size 1TiB".to_owned(),
        format!("{run} --retry --no-retries"),
        format!("{run} --ops 5 --duration 5s"),
        format!("{run} --ops 0"),
        format!("{run} --consumers 2"),
        format!("{run} --max-regression 10%"),
        format!("{run} --start-at noon"),
        format!("{run} -e https://db1"),
        format!("{run} --duration 0s"),
        format!("{run} --duration 5"),
        format!("{run} --ops 5 --rate 0"),
        format!("{run} --ops 5 --rate 1..5"),
        format!("{run} --ops 5 --connections 0"),
        format!("{run} --ops 5 --connections 2 --own-connections"),
        format!("{run} --ops 5 --workload z"),
        format!("{run} --ops 5 -r most"),
        format!("{run} --ops 5 --assert p98<1ms"),
        format!("{run} --ops 5 --find-rate p99<1ms"),
        format!("{run} --duration 5s --rate 5 --find-rate p99<1ms"),
    ] {
        assert!(parse(&line).is_err(), "{line}");
    }
}
