//! Tests of valid and invalid command lines.

use kvorum_client::{Consistency, Level};

use super::*;

fn parse(line: &str) -> Result<Args, clap::Error> {
    super::parse(line.split(' ').map(OsString::from))
}

#[test]
fn the_definition_is_consistent() {
    definition().debug_assert();
}

#[test]
fn the_examples_of_a_plan_only_plan() {
    let kvctl = Args::command();
    let plan = kvctl.find_subcommand("layout").unwrap().find_subcommand("plan").unwrap();
    for change in plan.get_subcommands() {
        let help = change.get_after_help().unwrap().to_string();
        for example in help.lines().filter_map(|line| line.strip_prefix("  ")) {
            assert!(example.starts_with("kvctl layout plan "), "{example}");
            parse(example).unwrap();
        }
    }
}

#[test]
fn global_flags_work_before_or_after_the_command() {
    let flags = "-e a:1,b:2 -k sessions -o json --timeout 300ms";
    for line in [format!("kvctl {flags} get key"), format!("kvctl get key {flags}")] {
        let global = parse(&line).unwrap().global;
        assert_eq!(global.endpoints, ["a:1", "b:2"]);
        assert_eq!((global.keyspace.as_str(), global.output), ("sessions", Output::Json));
        assert_eq!(global.timeout, Duration::from_millis(300));
    }
}

#[test]
fn values_may_be_negative_numbers_or_a_dash() {
    for value in ["-5", "-", "-1.5"] {
        let args = parse(&format!("kvctl put key {value} -w all")).unwrap();
        let Command::Put(put) = args.command else { panic!("{args:?}") };
        assert_eq!((put.value, put.write), (value.into(), Some(Level::All)));
    }
}

#[test]
fn status_accepts_watch_and_interval() {
    for (line, watches, interval) in [
        ("kvctl status", false, None),
        ("kvctl status --watch --interval 2s", true, Some(Duration::from_secs(2))),
    ] {
        let Command::Status(status) = parse(line).unwrap().command else { panic!("{line}") };
        assert_eq!((status.watch, status.interval), (watches, interval));
    }
}

#[test]
fn invalid_command_lines_are_rejected() {
    for line in [
        "kvctl",
        "kvctl frob",
        "kvctl status --interval 2s",
        "kvctl status --watch --interval 0s",
        "kvctl top --interval 200ms",
        "kvctl top --once --interval 2s",
        "kvctl debug-bundle",
        "kvctl debug-bundle -",
        "kvctl get",
        "kvctl del",
        "kvctl del a --prefix b",
        "kvctl del --prefix b --context AQAA",
        "kvctl get a --context AQAA",
        "kvctl put a b --context AQAA --context AQAB",
        "kvctl --context dev get a --context prod",
        "kvctl get a --raw --show-context",
        "kvctl cas a --set 1",
        "kvctl cas a --absent",
        "kvctl cas a --absent --expect 1 --set 2",
        "kvctl cas a --absent --set 2 --delete",
        "kvctl cas a --expect 1 --delete --ttl 1s",
        "kvctl incr a 1.5",
        "kvctl lock a",
        "kvctl count a",
        "kvctl get a -r most",
        "kvctl get a -r 65",
        "kvctl put a b --ttl 0s",
        "kvctl put a b --ttl 5",
        "kvctl status --timeout 5x",
        "kvctl import f --from-line 0",
        "kvctl import f --format xml",
        "kvctl export f --format csv",
        "kvctl export --resume",
        "kvctl scan prefix",
        "kvctl scan --limit 0",
        "kvctl scan --limit -1",
        "kvctl scan -r most",
        "kvctl get a --strict --sloppy",
        "kvctl user limit a",
        "kvctl user limit a --requests 0",
        "kvctl user limit a --bytes fast",
        "kvctl token create a --ttl 0s",
        "kvctl backup create here -k default",
        "kvctl -k a backup create here",
        "kvctl backup -k a prune here",
        "kvctl backup create here --rate 5",
        "kvctl backup create here --parallel 0",
        "kvctl backup prune here --keep 0",
        "kvctl backup verify here --backup latest",
        "kvctl restore here --into b",
        "kvctl restore here --prefix p",
        "kvctl restore here -k a --prefix=",
        "kvctl restore here --missing --replace",
        "kvctl restore here --at 2h",
        "kvctl restore here --at now --backup 20260301T020000Z-1a2b3c4d",
    ] {
        assert!(parse(line).is_err(), "{line}");
    }
}

#[test]
fn strict_and_sloppy_override_the_keyspace_default() {
    let cases = [
        ("", None),
        (" --strict", Some(Consistency::Strict)),
        (" --sloppy", Some(Consistency::Sloppy)),
    ];
    for command in ["put a b", "get a", "del a"] {
        for (flag, consistency) in cases {
            let quorum = match parse(&format!("kvctl {command}{flag}")).unwrap().command {
                Command::Put(PutArgs { quorum, .. })
                | Command::Get(GetArgs { quorum, .. })
                | Command::Del(DelArgs { quorum, .. }) => quorum,
                other => panic!("{other:?}"),
            };
            assert_eq!(quorum.consistency(), consistency, "{command}{flag}");
        }
        assert!(parse(&format!("kvctl {command} --strict --sloppy")).is_err(), "{command}");
    }
    assert!(parse("kvctl scan --sloppy").is_err());
}

#[test]
fn the_help_of_backups_states_the_library_defaults() {
    let mut definition = definition();
    let backup = definition.find_subcommand_mut("backup").unwrap();
    let mut help = |name| backup.find_subcommand_mut(name).unwrap().render_help().to_string();
    let help = (help("create") + &help("prune")).split_whitespace().collect::<Vec<_>>().join(" ");
    let create = kvorum_backup::CreateOptions::default();
    let hours = kvorum_backup::PruneOptions::default().abandon_after.as_secs() / 3600;
    let rate = format!("{}MiB", create.rate.unwrap() >> 20);
    for default in [rate, create.parallel.to_string(), format!("{hours}h")] {
        assert!(help.contains(&format!("[default: {default}]")), "{default}");
    }
}

#[test]
fn only_a_typed_keyspace_narrows_a_restore() {
    for (line, only) in [
        ("kvctl restore here", None),
        ("kvctl restore here -k default", Some("default")),
        ("kvctl -k a restore here --into b --prefix p", Some("a")),
    ] {
        let Command::Restore(restore) = parse(line).unwrap().command else { panic!("{line}") };
        assert_eq!(restore.only.as_deref(), only, "{line}");
    }
    for (line, keyspace) in [
        ("kvctl backup export here", "default"),
        ("kvctl -k a backup export here", "a"),
        ("kvctl backup -k a export here", "a"),
        ("kvctl backup export here -k a", "a"),
    ] {
        assert_eq!(parse(line).unwrap().global.keyspace, keyspace, "{line}");
    }
}

#[test]
fn retry_is_opt_in_and_only_for_writes() {
    for command in ["put a b", "del a"] {
        assert!(
            !parse(&format!("kvctl {command}")).unwrap().command.retry_indeterminate(),
            "{command}"
        );
        assert!(
            parse(&format!("kvctl {command} --retry")).unwrap().command.retry_indeterminate(),
            "{command}"
        );
    }
    assert!(parse("kvctl get a --retry").is_err());
}

#[test]
fn a_prefix_may_be_any_bytes() {
    use std::os::unix::ffi::OsStringExt;
    let line = ["kvctl", "scan", "--prefix"].map(OsString::from).into_iter();
    let args = super::parse(line.chain([OsString::from_vec(b"\xff\n".to_vec())])).unwrap();
    let Command::Scan(scan) = args.command else { panic!("{args:?}") };
    assert_eq!(bytes(scan.prefix.unwrap()), b"\xff\n"[..]);
}

#[test]
fn levels_are_read_in_any_letter_case() {
    for (typed, level) in [("QUORUM", Level::Quorum), ("Each_Quorum", Level::EachQuorum)] {
        let Command::Get(get) = parse(&format!("kvctl get a b -r {typed}")).unwrap().command else {
            panic!("{typed}")
        };
        assert_eq!((get.read, get.keys.len()), (Some(level), 2));
    }
}

#[test]
fn a_write_tells_a_causal_context_from_the_name_of_a_context() {
    for (line, is_causal) in [
        ("kvctl put k v --context prod", false),
        ("kvctl --context prod put k v --context AQAA", true),
        ("kvctl put k v --context AQAA --context prod", true),
    ] {
        let Args { global, command: Command::Put(put) } = parse(line).unwrap() else {
            panic!("{line}")
        };
        assert_eq!(global.context.name(), Some("prod"), "{line}");
        assert_eq!(put.context.as_deref(), is_causal.then_some(&[1, 0, 0][..]), "{line}");
    }
}
