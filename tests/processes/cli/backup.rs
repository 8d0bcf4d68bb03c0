//! The command line of backups: choosing one, confirmation, progress, signals and exit codes. The
//! module `backup` tests what is stored and restored.

use std::fs::{File, create_dir, read_dir};
use std::net::TcpListener;
use std::os::unix::fs::{MetadataExt, chown};
use std::process::Command;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::harness::{
    Cluster, Terminal, binary, finish, on_terminal, skip_without_privilege, wait_for,
};

struct Shell {
    cluster: Cluster,
}

impl Shell {
    fn new() -> Shell {
        Shell { cluster: Cluster::start(1, &["--partitions", "16", "--replication", "1"]) }
    }

    /// `kvctl` in the cluster's directory. A `~` stands for a space within a word.
    fn command(&self, line: &str) -> Command {
        let mut command = binary("kvctl");
        command.args(line.split(' ').map(|word| word.replace('~', " ")));
        command.env("KVORUM_ENDPOINT", &self.cluster.node("n1").client);
        command.current_dir(self.cluster.path(""));
        command
    }

    fn ok(&self, line: &str) -> String {
        ends_with(self.command(line), 0)
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_slice(&finish(self.command(&format!("{line} -o json"))).stdout).unwrap()
    }
}

/// Asserts the exit code, and returns both outputs.
#[track_caller]
fn ends_with(command: Command, code: i32) -> String {
    let name = format!("{command:?}");
    let output = finish(command);
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{name}: {said}");
    said
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn only_the_listed_keys_are_rewound_and_a_dry_run_names_them() {
    let shell = Shell::new();
    let placements = ["key", "single", "range --split-at k2"];
    let put = |keyspace: usize, keys: &[&str], value: &str| {
        for key in keys {
            shell.ok(&format!("put -k s{keyspace} {key} {value}"));
        }
    };
    for (number, placement) in placements.into_iter().enumerate() {
        shell.ok(&format!("keyspace create s{number} --mode strong --placement {placement}"));
        shell.ok(&format!("keyspace alter s{number} --protect"));
        put(number, &["k1", "k10", "k2", "k3", "k4"], "old");
    }
    shell.ok("backup create here");
    let list = "\u{feff}k3\r\nk1\r\n\r\nk4\r\nk5\r\nk\r\n";
    std::fs::write(shell.cluster.path("keys.txt"), list).unwrap();
    for number in 0..placements.len() {
        put(number, &["k1", "k10", "k2", "k30", "k5", "k6"], "new");
        shell.ok(&format!("del -k s{number} k3"));
        let restore = format!("restore here -k s{number} --keys keys.txt");

        let said = shell.ok(&format!("{restore} --replace --dry-run"));
        let listed = format!(
            "would overwrite `k1` in `s{number}`\nwould add `k3` in `s{number}`\n\
             would delete `k5` in `s{number}`\nKEYSPACE"
        );
        assert!(said.contains(&listed) && said.contains("only 3 of the 5 listed keys"), "{said}");
        let changes = &shell.json(&format!("{restore} --missing --dry-run"))["changes"];
        let added = json!({ "keyspace": format!("s{number}"), "key": "k3", "action": "add" });
        assert_eq!(*changes, json!([added]));

        shell.ok(&format!("{restore} --replace --yes"));
        let scanned = shell.ok(&format!("scan -k s{number}"));
        let mut rows = Vec::from_iter(scanned.lines());
        rows.sort_unstable();
        let expected = "k1\told k10\tnew k2\tnew k3\told k30\tnew k4\told k6\tnew";
        assert_eq!(rows.join(" "), expected);

        assert_eq!(shell.json(&format!("{restore} --into copy{number}"))["written"], 3);
        assert_eq!(shell.json(&format!("keyspace show copy{number}"))["protected"], true);
    }
    ends_with(shell.command("restore here --keys keys.txt"), 2);
    ends_with(shell.command("restore here -k s0 --keys absent.txt"), 2);
}

#[test]
fn a_backup_is_chosen_by_time_and_replace_needs_confirmation() {
    let shell = Shell::new();
    for line in ["keyspace create carts", "put -k carts a old", "put b old"] {
        shell.ok(line);
    }
    let first = shell.json("backup create here");
    let (id, cluster) = (first["id"].as_str().unwrap(), first["cluster"].as_str().unwrap());
    for line in ["put -k carts a new", "put -k carts c new", "put b new"] {
        shell.ok(line);
    }
    assert!(shell.ok("backup create here").contains(&format!("since {id}: 3 new or changed")));

    let ended_ms = first["ended_at"].as_u64().unwrap();
    let mut date = Command::new("date");
    date.env("TZ", "UTC-2").arg(format!("--date=@{}.{:03}", ended_ms / 1000, ended_ms % 1000));
    date.arg("+%FT%T.%3N%:z");
    let rewind = format!("restore here --replace --at {}", ends_with(date, 0).trim());
    let said = shell.ok(&format!("{rewind} --dry-run"));
    assert!(said.contains(&format!("using backup {id} of cluster {cluster}")), "{said}");
    assert!(ends_with(shell.command(&rewind), 2).contains("--yes"));

    let (shown, status) = on_terminal(shell.command(&rewind), "n\n");
    assert!(shown.contains("overwrite 2 keys and delete 1"), "{shown}");
    assert_eq!(status.code(), Some(4));
    let mut asking = Terminal::start(shell.command(&rewind), 100, 24);
    wait_for("it asks", || asking.shown().contains("[y/N]").then_some(()));
    asking.signal(Signal::INT);
    assert_eq!(asking.wait().code(), Some(5));
    assert_eq!(shell.ok("get -k carts a c"), "a\tnew\nc\tnew\n");

    let mut command = shell.command(&rewind);
    command.env("KVORUM_KEYSPACE", "carts");
    assert!(ends_with(command, 2).contains("KVORUM_KEYSPACE"));
    let (shown, status) = on_terminal(shell.command(&rewind), "y\n");
    assert!(status.success(), "{shown}");
    assert_eq!((shell.ok("scan -k carts"), shell.ok("get b")), ("a\told\n".into(), "old\n".into()));

    for (line, code) in [
        ("restore here", 4),
        ("restore here -k nothing", 1),
        ("restore here --at 1h~ago", 1),
        ("backup verify here --backup 20200101T000000Z-00000000", 1),
        ("backup export here -k nothing", 1),
        ("backup export here out.tsv", 2),
        ("backup create here -k carts", 2),
        ("backup list nowhere", 2),
    ] {
        ends_with(shell.command(line), code);
    }

    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    // A cluster id in the endpoint would be checked at once.
    let flags = format!("-e abcd@{} --token-file missing", listener.local_addr().unwrap());
    for action in ["list here", "verify here", "export here out.jsonl", "prune here --keep 1"] {
        assert!(shell.json(&format!("backup {action} {flags}")).is_object(), "{action}");
    }
    assert!(listener.accept().is_err(), "a command contacted the endpoint");
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_backup_shows_its_progress_and_a_signal_stops_it() {
    let shell = Shell::new();
    let lines = (0..2000).map(|number| format!("key{number}\t{}\n", "v".repeat(500)));
    std::fs::write(shell.cluster.path("pairs.tsv"), String::from_iter(lines)).unwrap();
    shell.ok("import pairs.tsv");
    let mut slow =
        Terminal::start(shell.command("backup create here --rate 32KiB --parallel 1"), 120, 24);
    wait_for("it shows the time remaining", || {
        slow.shown().split_once("backing up")?.1.contains(" left").then_some(())
    });
    wait_for("it stores a pack", || {
        let mut packs = read_dir(shell.cluster.path("here/packs")).ok()?.flatten();
        packs.any(|pack| !pack.file_name().to_string_lossy().starts_with('.')).then_some(())
    });
    slow.signal(Signal::TERM);
    assert_eq!(slow.wait().code(), Some(5));
    wait_for("it says how to go on", || slow.shown().contains("resume").then_some(()));
    assert!(shell.ok("backup list here").contains("is unfinished"));
    assert_eq!(shell.json("backup create here --rate unlimited")["keys"], 2000);
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_retention_of_minutes_needs_confirmation() {
    let shell = Shell::new();
    shell.ok("backup create here");
    shell.ok("backup create here");
    let prune = |flags: &str, typed, code| {
        let command = shell.command(&format!("backup prune here --keep-within {flags}"));
        let (shown, status) = on_terminal(command, typed);
        assert_eq!(status.code(), Some(code), "{shown}");
        shown
    };
    assert!(prune("1ms", "n\n", 4).contains("keeps only the backups since 2"));
    assert!(prune("6months", "", 0).contains("kept 2 backups"));
    assert!(prune("1h", "", 0).contains("keeping the backups since 2"));
    assert!(prune("59m", "y\n", 0).contains("[y/N]"));
    prune("6m --yes", "", 0);
    prune("6m --dry-run", "", 0);
    let unasked = finish(shell.command("backup prune here --keep-within 1ms"));
    assert_eq!(unasked.status.code(), Some(2), "{unasked:?}");
    assert_eq!(shell.json("backup list here")["backups"].as_array().unwrap().len(), 2);
    let scripted = shell.json("backup prune here --keep-within 6m --yes");
    assert!(scripted["warnings"][0].as_str().unwrap().contains("minutes"));
    assert!(scripted["cutoff_at"].is_u64());
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_backup_by_root_belongs_to_the_owner_of_the_location() {
    const OWNER: u32 = 65534;
    let shell = Shell::new();
    let location = shell.cluster.path("here");
    create_dir(&location).unwrap();
    if chown(&location, Some(OWNER), None).is_err() {
        return skip_without_privilege("change the owner of a file");
    }
    shell.ok("put a 1");
    shell.ok("backup create here");
    for folder in ["backups", "packs"].map(|name| location.join(name)) {
        let files = read_dir(&folder).unwrap().map(|file| file.unwrap().path());
        for path in files.chain([folder]) {
            assert_eq!(path.metadata().unwrap().uid(), OWNER, "{path:?}");
        }
    }
    shell.ok("backup create here/new");
    assert_ne!(location.join("new/packs").metadata().unwrap().uid(), OWNER);
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn oversized_packs_and_manifests_count_as_corrupt() {
    let shell = Shell::new();
    shell.ok("put a 1");
    let backup = shell.json("backup create here");
    let id = backup["id"].as_str().unwrap();
    for name in [format!("packs/{id}-1"), format!("backups/{id}.manifest")] {
        let file = File::options().write(true).open(shell.cluster.path("here").join(&name));
        file.unwrap().set_len(257 << 20).unwrap();
        let verified = shell.json("backup verify here");
        assert!(verified["problems"].to_string().contains(&name), "{verified}");
        assert!(verified["bytes"].as_u64().unwrap() < 1 << 20, "{verified}");
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_latest_backup_that_cannot_be_read_stops_a_restore_and_a_prune() {
    let shell = Shell::new();
    let mut latest = String::new();
    for day in ["monday", "tuesday", "wednesday"] {
        shell.ok(&format!("put {day} paid"));
        latest = shell.json("backup create here")["id"].as_str().unwrap().to_owned();
    }
    let manifest = shell.cluster.path(&format!("here/backups/{latest}.manifest"));
    std::fs::remove_file(&manifest).unwrap();
    std::os::unix::fs::symlink("unmounted", &manifest).unwrap();

    let said = ends_with(shell.command("restore here -k default --replace --yes"), 5);
    assert!(said.contains(&format!("{latest}.manifest is missing")), "{said}");
    shell.ok("get wednesday");
    let said = shell.ok("backup prune here --keep 1");
    assert!(said.contains("kept 3 backups") && said.contains("cannot be read"), "{said}");
}
