//! Importing an export restores the same entries, byte for byte and with expiry times to the
//! millisecond. This holds even if either is interrupted or a node dies.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::process::{Child, Command, Stdio};

use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng, SeedableRng};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::backup::harness::Gate;
use crate::harness::{
    Cluster, SmallDisk, assert_success, binary, block_on, client, kvctl, skip_without_privilege,
    wait_for, wait_until_no_hints,
};

/// Each key with its sorted values and their expiry times.
type Entries = BTreeMap<String, Vec<String>>;

fn entries(exported: &[u8]) -> Entries {
    let row = |line: &str| {
        let mut row: Value = serde_json::from_str(line).unwrap();
        let key = format!("{} {}", row["key"], row["key_encoding"]);
        let one = |value: &Value| {
            format!("{} {} {}", value["value"], value["encoding"], value["expires_at"])
        };
        let mut values: Vec<String> = match row["values"].take() {
            Value::Array(values) => values.iter().map(one).collect(),
            _ => vec![one(&row)],
        };
        values.sort();
        (key, values)
    };
    str::from_utf8(exported).unwrap().lines().map(row).collect()
}

fn export(cluster: &Cluster, keyspace: &str, format: &str) -> Vec<u8> {
    let arguments = ["-k", keyspace, "export", "--format", format, "--accept-loss"];
    let output = cluster.kvctl("n1", &arguments);
    assert_success(&output, keyspace);
    output.stdout
}

fn import(cluster: &Cluster, keyspace: &str, format: &str, file: &[u8]) {
    let arguments = ["-k", keyspace, "import", "-", "--format", format, "--timeout", "1m"];
    assert_success(&kvctl(&cluster.node("n1").client, &arguments, file), keyspace);
}

/// A seeded generator.
struct Random(SplitMix64);

impl Random {
    fn new(seed: u64) -> Self {
        Self(SplitMix64::seed_from_u64(seed))
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.0.next_u64() % bound
    }

    /// Random text, rich in characters that are special in some format.
    fn text(&mut self, least: u64) -> String {
        const LETTERS: [char; 12] =
            ['a', '\\', 't', 'n', '\t', '\n', '\r', '"', ',', '\0', '\u{feff}', '\u{1f600}'];
        let length = least + self.below(8);
        (0..length).map(|_| LETTERS[self.below(LETTERS.len() as u64) as usize]).collect()
    }

    /// A line of a dump. It may have siblings if the keyspace is causal.
    fn line(&mut self, is_causal: bool) -> String {
        let count = if is_causal { 1 + self.below(3) } else { 1 };
        let value = |random: &mut Self| match random.below(4) {
            0 => json!({"value": "/wD+", "encoding": "base64", "expires_at": null}),
            1 => {
                let value = random.text(0);
                json!({"value": value, "expires_at": 4_102_444_800_000 + random.below(100_000)})
            }
            _ => json!({"value": random.text(0), "expires_at": null}),
        };
        let values: Vec<Value> = (0..count).map(|_| value(self)).collect();
        json!({"key": self.text(1), "values": values}).to_string() + "\n"
    }
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn keys_that_resemble_magic_numbers_round_trip_as_tsv() {
    let cluster = Cluster::start(1, &["--engine", "memory", "--partitions", "32"]);
    for (number, key) in
        ["77u/YQ==", "//5hAA==", "H4sIAA==", "YQBiAGMA", "/Td6WFoAAA=="].iter().enumerate()
    {
        let names = [format!("from{number}"), format!("back{number}")];
        names.iter().for_each(|name| drop(cluster.run("n1", &["keyspace", "create", name])));
        let line = json!({"key": key, "key_encoding": "base64", "value": "v"}).to_string();
        import(&cluster, &names[0], "jsonl", line.as_bytes());
        import(&cluster, &names[1], "tsv", &export(&cluster, &names[0], "tsv"));
        let [from, back] = names.map(|name| entries(&export(&cluster, &name, "jsonl")));
        assert_eq!(back, from, "{key}");
    }
}

/// Starts `kvctl` in the background, so that it can be interrupted.
fn start(cluster: &Cluster, arguments: &[&str]) -> Child {
    let endpoints =
        cluster.nodes.iter().map(|node| node.client.as_str()).collect::<Vec<_>>().join(",");
    start_at(&endpoints, arguments)
}

fn start_at(endpoints: &str, arguments: &[&str]) -> Child {
    let mut command: Command = binary("kvctl");
    command.args(["-e", endpoints]).args(arguments);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

/// Sends SIGINT, and returns standard error.
fn interrupt(mut child: Child) -> String {
    kill_process(Pid::from_child(&child), Signal::INT).unwrap();
    let status = wait_for("kvctl exits", || child.try_wait().unwrap());
    let mut printed = String::new();
    child.stderr.take().unwrap().read_to_string(&mut printed).unwrap();
    assert_eq!(status.code(), Some(5), "{printed}");
    printed
}

fn numbered(count: usize) -> String {
    (0..count).map(|n| format!("key{n}\tvalue {n} {}\n", "v".repeat(80))).collect()
}

#[test]
fn an_interrupted_import_resumes_from_the_reported_line() {
    let cluster = Cluster::start(1, &["--engine", "memory", "--partitions", "32"]);
    let file = numbered(4000);
    let mut child = start(&cluster, &["import", "-"]);
    // The pipe stays open, so the import waits for more input.
    let mut pipe = child.stdin.take().unwrap();
    let half = &file[..file.len() / 2];
    pipe.write_all(half.as_bytes()).unwrap();
    wait_for("the first keys are stored", || {
        cluster.kvctl("n1", &["get", "key500"]).status.success().then_some(())
    });
    let printed = interrupt(child);
    drop(pipe);
    let line =
        printed.trim_end().rsplit_once("--from-line ").unwrap_or_else(|| panic!("{printed}")).1;
    let done: usize = line.parse().unwrap();
    assert!((500..=half.matches('\n').count() + 1).contains(&done), "{printed}");
    let stored = String::from_utf8(export(&cluster, "default", "tsv")).unwrap();
    let stored: BTreeSet<&str> = stored.lines().collect();
    assert!(
        file.lines().take(done - 1).all(|line| stored.contains(line)),
        "a line before line {done} is not stored"
    );
    assert_success(
        &kvctl(&cluster.node("n1").client, &["import", "-", "--from-line", line], file.as_bytes()),
        line,
    );
    assert_eq!(
        String::from_utf8(export(&cluster, "default", "tsv")).unwrap().lines().count(),
        4000
    );
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_piped_line_is_stored_immediately() {
    let cluster = Cluster::start(1, &["--engine", "memory", "--partitions", "32"]);
    let mut child = start(&cluster, &["import", "-"]);
    let mut pipe = child.stdin.take().unwrap();
    for key in ["a", "b"] {
        pipe.write_all(format!("{key}\tv\n").as_bytes()).unwrap();
        wait_for("the line is stored", || {
            cluster.kvctl("n1", &["get", key]).status.success().then_some(())
        });
    }
    drop(pipe);
    assert_success(&child.wait_with_output().unwrap(), "import");
}

#[test]
fn an_interrupted_export_resumes_and_is_complete() {
    let cluster = Cluster::start(1, &["--engine", "memory", "--partitions", "32"]);
    import(&cluster, "default", "tsv", numbered(3000).as_bytes());
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("dump.tsv");
    let name = path.to_str().unwrap();
    let partial = directory.path().join("dump.tsv.partial");
    // The gate holds back the last page, so the export cannot finish before it is interrupted.
    let exported = cluster.run("n1", &["export", "--format", "tsv"]);
    let last_value = exported.trim_end().rsplit('\t').next().unwrap();
    let gate = Gate::start(cluster.node("n1"), last_value);
    let child = start_at(&gate.address, &["export", name, "--timeout", "1m"]);
    gate.wait_until_reached();
    let printed = interrupt(child);
    assert!(printed.contains("dump.tsv.partial; continue with --resume"), "{printed}");
    let prefix = std::fs::read(&partial).unwrap();
    assert!(!prefix.is_empty() && !path.exists());
    cluster.run("n1", &["export", name, "--resume"]);
    let whole = std::fs::read(&path).unwrap();
    assert!(whole.starts_with(&prefix), "the export restarted from scratch");
    assert!(sorted_lines(&whole) == sorted_lines(numbered(3000).as_bytes()));
}

fn sorted_lines(text: &[u8]) -> Vec<&[u8]> {
    let mut lines: Vec<&[u8]> = text.split(|byte| *byte == b'\n').collect();
    lines.sort_unstable();
    lines
}

#[cfg(feature = "slow")]
#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_export_to_a_full_disk_resumes_once_space_is_freed() {
    let cluster = Cluster::start(1, &["--engine", "memory", "--partitions", "32"]);
    import(&cluster, "default", "tsv", numbered(20_000).as_bytes());
    let directory = tempfile::tempdir().unwrap();
    let Some(disk) = SmallDisk::mount(directory.path(), 16 * 1024) else {
        skip_without_privilege("mount a file system");
        return;
    };
    disk.fill(1024);
    let path = directory.path().join("dump.tsv");
    let name = path.to_str().unwrap();
    let output = cluster.kvctl("n1", &["export", name]);
    let printed = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(5), "{printed}");
    assert!(
        printed.contains("No space left") && printed.contains("continue with --resume"),
        "{printed}"
    );
    let prefix = std::fs::read(directory.path().join("dump.tsv.partial")).unwrap();
    disk.free_space();
    cluster.run("n1", &["export", name, "--resume"]);
    let whole = std::fs::read(&path).unwrap();
    assert!(!prefix.is_empty() && whole.starts_with(&prefix), "the export restarted from scratch");
    assert!(sorted_lines(&whole) == sorted_lines(numbered(20_000).as_bytes()));
    drop(disk);
}

/// Slow tests: `cargo test` skips them, and `cargo xtask ci` runs them.
#[cfg(feature = "slow")]
mod long {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn random_entries_round_trip_in_each_format() {
        let cluster = Cluster::start(1, &["--engine", "memory", "--partitions", "32"]);
        for (seed, flags) in
            [&[][..], &["--ttl", "1h"], &["--mode", "causal"], &["--mode", "causal", "--ttl", "1h"]]
                .iter()
                .enumerate()
        {
            let is_causal = flags.contains(&"causal");
            let (mut random, name) =
                (Random::new(seed as u64), |role: &str| format!("{role}{seed}"));
            for role in ["from", "back", "text"] {
                cluster.run("n1", &[&["keyspace", "create", &name(role)], *flags].concat());
            }
            let file: String = (0..200).map(|_| random.line(is_causal)).collect();
            import(&cluster, &name("from"), "jsonl", file.as_bytes());
            let exported = export(&cluster, &name("from"), "jsonl");
            let expected = entries(&exported);
            assert!(expected.len() > 100, "seed {seed}: {}", expected.len());
            // Two round trips: expiry times must not drift, and values must not be duplicated.
            for _ in 0..2 {
                import(&cluster, &name("back"), "jsonl", &export(&cluster, &name("from"), "jsonl"));
                assert_eq!(
                    entries(&export(&cluster, &name("back"), "jsonl")),
                    expected,
                    "seed {seed}"
                );
                import(&cluster, &name("from"), "jsonl", &export(&cluster, &name("back"), "jsonl"));
            }
            assert_eq!(entries(&export(&cluster, &name("from"), "jsonl")), expected, "seed {seed}");
            // TSV has only the newest value of each key.
            let text = export(&cluster, &name("from"), "tsv");
            import(&cluster, &name("text"), "tsv", &text);
            let lines = |text: &[u8]| {
                let mut lines: Vec<_> =
                    text.split(|byte| *byte == b'\n').map(<[u8]>::to_vec).collect();
                lines.sort();
                lines
            };
            assert!(lines(&export(&cluster, &name("text"), "tsv")) == lines(&text), "seed {seed}");
        }
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_node_crash_during_an_import_creates_no_siblings() {
        const KEYS: usize = 6000;
        let mut cluster = Cluster::start(3, &[]);
        cluster.run("n1", &["keyspace", "create", "carts", "--mode", "causal"]);
        let mut child = start(&cluster, &["-k", "carts", "import", "-", "--timeout", "20s"]);
        let mut pipe = child.stdin.take().unwrap();
        let writing = std::thread::spawn(move || pipe.write_all(numbered(KEYS).as_bytes()));
        wait_for("the import is under way", || {
            cluster.kvctl("n2", &["-k", "carts", "get", "key500"]).status.success().then_some(())
        });
        // n1 is the first endpoint, so the import writes through it.
        cluster.node_mut("n1").process().kill();
        writing.join().unwrap().unwrap();
        let output = child.wait_with_output().unwrap();
        assert_success(&output, "import");
        cluster.node_mut("n1").restart();
        cluster.wait_until_up(3);
        block_on(wait_until_no_hints(&client(&cluster, &["n2"])));
        let exported =
            cluster.run("n2", &["-k", "carts", "export", "--format", "jsonl", "-r", "all"]);
        let doubled: Vec<&str> =
            exported.lines().filter(|line| line.contains("\"values\"")).collect();
        assert!(doubled.is_empty(), "{} keys have siblings: {}", doubled.len(), doubled[0]);
        assert_eq!(exported.lines().count(), KEYS);
    }
}
