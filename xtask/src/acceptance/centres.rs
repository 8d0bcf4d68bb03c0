//! Two data centres of three nodes, 80 ms apart, at `local_quorum`. Rome is cut off for longer than
//! hints are kept, and returns: first under `kvbench verify` in both centres, and then several
//! times beside a few reads, to measure how long it takes to catch up, and how many bytes.

mod link;

use std::fmt::Write as _;
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::Context;
use crate::cluster::Cluster;
use crate::cluster::network::Network;
use crate::process::{Process, Programs, http, retry};
use link::Link;

/// The indices of the nodes in each centre.
const PARIS: [usize; 3] = [0, 1, 2];
const ROME: [usize; 3] = [3, 4, 5];
const ROUND_TRIP_MS: u64 = 80;
/// The keys that Rome misses in each outage.
const KEYS: usize = 100_000;
const HINT_AGE: Duration = Duration::from_secs(1);
/// The pause between two reads in Rome while it catches up.
const READ_PAUSE: Duration = Duration::from_millis(50);

pub(super) fn run(context: &Context<'_>) -> Result<()> {
    let programs = context.optimised_programs()?;
    let network = Network::new(6)?;
    network.clients.run(|| {
        let centres = Centres::start(&network, &programs, &context.directory)?;
        centres.outage_under_verification()?;
        let far = centres.measure("far", ROUND_TRIP_MS, random_value)?;
        let near = centres.measure("near", 0, random_value)?;
        centres.measure("json", ROUND_TRIP_MS, json_value)?;
        println!(
            "time over {ROUND_TRIP_MS} ms / without the delay: {:.1}",
            far.div_duration_f64(near)
        );
        Ok(())
    })
}

struct Centres<'a> {
    cluster: Cluster,
    link: Arc<Link>,
    programs: &'a Programs,
    directory: &'a Path,
}

impl<'a> Centres<'a> {
    fn start(network: &Network, programs: &'a Programs, directory: &'a Path) -> Result<Self> {
        let link = Arc::new(Link::default());
        link.set_round_trip(ROUND_TRIP_MS);
        let host = |index: usize| IpAddr::from(network.nodes[index].address);
        let mut sites = Vec::new();
        for (dc, centre) in [("paris", PARIS), ("rome", ROME)] {
            for index in centre {
                let peer = SocketAddr::new(host(index), crate::cluster::PEER_PORT);
                let relay =
                    link.relay(network.clients.address.into(), peer, centre.map(host).into())?;
                sites.push((dc, relay));
            }
        }
        let hint_age = format!("{}s", HINT_AGE.as_secs());
        let flags = ["--open", "--replication", "paris=3,rome=3", "--hint-age", &hint_age];
        let cluster =
            Cluster::start_in_centres(&network.nodes, &sites, programs, directory, &flags)?;
        let centres = Self { cluster, link, programs, directory };
        centres.kvctl(PARIS[0], "keyspace alter default -r local_quorum -w local_quorum")?;
        Ok(centres)
    }

    fn kvctl(&self, node: usize, arguments: &str) -> Result<String> {
        self.cluster.kvctl(self.programs, node, &Vec::from_iter(arguments.split(' ')))
    }

    /// The output of `kvctl health`, and whether it passes.
    fn health(&self, node: usize, format: &str) -> Result<(String, bool)> {
        let mut command = self.programs.command("kvctl");
        command.args(["health", "-o", format, "-e", self.cluster.endpoint(node)]);
        let output = command.output()?;
        // The problems are in the JSON, or else in the error message.
        let text = if output.stdout.is_empty() { output.stderr } else { output.stdout };
        Ok((String::from_utf8(text)?, output.status.success()))
    }

    /// The number of problems of this kind that a node reports.
    fn problems(&self, node: usize, kind: &str) -> Result<usize> {
        let health: Value = serde_json::from_str(&self.health(node, "json")?.0)?;
        let problems = health["details"].as_array().context("`health` lists no problems")?;
        Ok(problems.iter().filter(|problem| problem["kind"] == kind).count())
    }

    fn cut(&self) -> Result<()> {
        self.link.set_cut(true);
        retry("both centres to notice the cut", || {
            for node in PARIS.into_iter().chain(ROME) {
                let status: Value = serde_json::from_str(&self.kvctl(node, "status -o json")?)?;
                let members = status["members"].as_array().context("`status` lists no members")?;
                let down = members.iter().filter(|member| member["state"] == "down");
                ensure!(down.count() == 3, "{status}");
            }
            Ok(())
        })
    }

    /// Imports keys with this prefix in Paris, and returns the size of the keys and values.
    fn import(&self, prefix: &str, value: fn(usize) -> String) -> Result<usize> {
        let mut lines = String::new();
        for number in 0..KEYS {
            writeln!(lines, "{prefix}:{number}\t{}", value(number))?;
        }
        let file = self.directory.join(prefix).with_extension("tsv");
        fs::write(&file, &lines)?;
        let file = file.to_str().context("the path is not UTF-8")?;
        self.cluster.kvctl(self.programs, PARIS[0], &["import", file])?;
        thread::sleep(2 * HINT_AGE);
        Ok(lines.len() - 2 * KEYS)
    }

    fn outage_under_verification(&self) -> Result<()> {
        let mut loads = Vec::new();
        for (dc, centre) in [("paris", PARIS), ("rome", ROME)] {
            for mode in ["register", "set"] {
                let endpoints = centre.map(|node| self.cluster.endpoint(node)).join(",");
                let mut command = self.programs.command("kvbench");
                command.args(["verify", "--mode", mode, "--clients", "1", "--duration", "1h"]);
                command.args(["-o", "json", "-e", &endpoints]);
                let name = format!("{dc}-{mode}");
                let process = Process::start(&mut command, &self.directory.join(&name))?;
                loads.push((name, process));
            }
        }
        thread::sleep(Duration::from_secs(3));
        self.cut()?;
        println!("Rome is cut off:\n{}", self.health(PARIS[0], "text")?.0);
        self.import("order", json_value)?;

        self.link.set_cut(false);
        let mut has_been_behind = false;
        retry("Rome to catch up", || {
            let (text, passes) = self.health(PARIS[0], "text")?;
            if !has_been_behind && text.contains("needs about") && !text.contains(" down") {
                has_been_behind = true;
                println!("Rome is back:\n{text}");
            }
            ensure!(passes, "{text}");
            println!("Rome has caught up:\n{text}");
            Ok(())
        })?;
        ensure!(has_been_behind, "`health` has never said how far Rome is behind");
        self.check_alone("order")?;

        for (name, process) in loads {
            let verdict: Value = serde_json::from_str(&process.stop()?)?;
            ensure!(verdict["clean"] == true, "`kvbench verify` is not clean: {verdict:#}");
            println!("kvbench verify, {name}: {verdict}");
        }
        self.cluster.wait_until_settled(self.programs)
    }

    /// Checks that Rome has all keys itself, which it must once `health` has passed.
    fn check_alone(&self, prefix: &str) -> Result<()> {
        self.cut()?;
        let count = self.kvctl(ROME[0], &format!("count --prefix {prefix}:"))?;
        ensure!(count.trim() == KEYS.to_string(), "Rome has {count} of {KEYS} keys");
        self.link.set_cut(false);
        self.cluster.wait_until_settled(self.programs)
    }

    /// Returns the time from the moment at which Rome knows that it is behind until it is not.
    fn measure(
        &self,
        prefix: &str,
        round_trip_ms: u64,
        value: fn(usize) -> String,
    ) -> Result<Duration> {
        self.link.set_round_trip(round_trip_ms);
        self.cut()?;
        let missed_bytes = self.import(prefix, value)?;
        let bytes_before = self.link.bytes();
        self.link.set_cut(false);
        retry("Rome to learn that it is behind", || {
            for node in ROME {
                ensure!(self.kvctl(node, "status")?.contains("is behind"), "it has not");
            }
            Ok(())
        })?;
        let began = Instant::now();
        let is_over = AtomicBool::new(false);
        let (took, reads) = thread::scope(|scope| {
            let reader = scope.spawn(|| self.read_until(prefix, &is_over));
            let waited = retry("Rome to catch up", || {
                ensure!(self.problems(ROME[0], "behind")? == 0, "it is behind");
                Ok(began.elapsed())
            });
            is_over.store(true, Ordering::Relaxed);
            let reads = reader.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            anyhow::Ok((waited?, reads?))
        })?;
        let bytes = self.link.bytes() - bytes_before;
        println!(
            "{prefix}, {round_trip_ms} ms: {KEYS} keys in {took:.1?}, beside {reads} reads that \
             all found their key; {:.1} MB crossed for {:.1} MB, or {:.2} times",
            bytes as f64 / 1e6,
            missed_bytes as f64 / 1e6,
            bytes as f64 / missed_bytes as f64,
        );
        self.check_alone(prefix)?;
        Ok(took)
    }

    /// Reads missed keys through Rome's nodes, and returns how many.
    fn read_until(&self, prefix: &str, is_over: &AtomicBool) -> Result<usize> {
        let mut reads = 0;
        while !is_over.load(Ordering::Relaxed) {
            let path = format!("/v1/kv/default/{prefix}:{}", reads * 7919 % KEYS);
            let response = http::get(self.cluster.endpoint(ROME[reads % 3]), &path, &[])?;
            ensure!(response.starts_with("HTTP/1.1 200"), "{path} in Rome: {response}");
            reads += 1;
            thread::sleep(READ_PAUSE);
        }
        Ok(reads)
    }
}

fn hash(input: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    input.hash(&mut hasher);
    hasher.finish()
}

/// 400 random printable characters, which compress to about 0.83 at best.
fn random_value(number: usize) -> String {
    let words = (0..50).flat_map(|word| hash((number, word)).to_le_bytes());
    // Backslashes and quotation marks would be taken for escapes.
    words
        .map(|byte| char::from(b'#' + byte % 92))
        .map(|c| if c == '\\' { '!' } else { c })
        .collect()
}

/// An order of about 400 bytes.
fn json_value(number: usize) -> String {
    let random = |field: usize| hash((number, field));
    let item = |index: usize| {
        let price = random(index) % 10_000;
        serde_json::json!({
            "sku": format!("{:08x}", random(index) >> 32),
            "quantity": price % 5 + 1,
            "price_cents": price,
        })
    };
    let status = ["open", "paid", "shipped"][number % 3];
    let order = serde_json::json!({
        "id": format!("{:016x}{:016x}", random(10), random(11)),
        "customer": format!("customer-{}@example.com", random(12) % 1_000_000),
        "created_ms": 1_700_000_000_000 + random(13) % 10_000_000_000,
        "status": status,
        "items": (0..5).map(item).collect::<Vec<_>>(),
    });
    order.to_string()
}
