//! One node under test: its ports, data, log and process.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use rustix::process::Signal;

use super::{Network, Process, binary, capacity, wait_for};

/// The clusters in `tests/released` have their addresses stored in their data.
const RELEASED_PORTS: std::ops::Range<u16> = 19_700..20_000;

const ACCEPT_ANY: &str = "Accept: */*";

/// The flags of a node that serves the Redis protocol. Each node gets a free port of its own.
pub(crate) const REDIS: [&str; 2] = ["--redis-listen", "127.0.0.1:0"];

/// The same for memcached's protocol.
pub(crate) const MEMCACHED: [&str; 2] = ["--memcached-listen", "127.0.0.1:0"];
/// The further flags for both discovery ports.
pub(crate) const DISCOVERY: [&str; 4] =
    ["--redis-sentinel-listen", "127.0.0.1:0", "--redis-cluster-listen", "127.0.0.1:0"];

/// A free port below the ephemeral range, so that no outgoing connection takes it while a node
/// restarts.
pub(crate) fn free_port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let first = 12_000 + (std::process::id() % 160) as u16 * 100;
    for _ in 0..18_000 {
        let port = 12_000 + (first - 12_000 + NEXT.fetch_add(1, Ordering::Relaxed)) % 18_000;
        if !RELEASED_PORTS.contains(&port) && is_free(port) {
            return port;
        }
    }
    panic!("no port from 12,000 to 30,000 is free");
}

/// The probe does not listen. A child that another test is starting holds a copy of each socket
/// for a moment, and a listening copy would keep the port taken.
fn is_free(port: u16) -> bool {
    let probe = tokio::net::TcpSocket::new_v4().unwrap();
    probe.set_reuseaddr(true).unwrap();
    probe.bind(([127, 0, 0, 1], port).into()).is_ok()
}

/// The first of enough consecutive ports for the nodes of `kvnode dev`. `--base-port 0` would pick
/// ephemeral ports, which another process may take before the node listens.
pub(crate) fn base_port(nodes: u16) -> u16 {
    capacity::reserve(nodes.into());
    wait_for("consecutive ports are free", || {
        let first = free_port();
        (1..10 * nodes).all(|step| free_port() == first + step).then_some(first)
    })
}

/// One node of a cluster under test, running or not.
pub(crate) struct Node {
    pub(crate) name: String,
    /// The client address. A node keeps its ports across restarts.
    pub(crate) client: String,
    pub(crate) http: String,
    pub(crate) peer: String,
    /// Empty unless the flags include [`REDIS`].
    pub(crate) redis: String,
    /// The address that other nodes connect to: the peer port, or its proxy.
    pub(super) advertised: String,
    network: Option<Arc<Network>>,
    /// Holds the log, and by default the data directory.
    directory: PathBuf,
    data: PathBuf,
    flags: Vec<String>,
    /// Additional environment variables.
    pub(crate) variables: Vec<(&'static str, String)>,
    pub(crate) process: Option<Process>,
}

impl Drop for Node {
    /// Shows the state of a failed test's node, whose files are about to be removed.
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        let log = std::fs::read_to_string(self.log_path()).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        println!("{}:\n{}", self.name, lines[lines.len().saturating_sub(8)..].join("\n"));
        for command in [&["health"][..], &["cluster", "show"]] {
            if self.process.is_some()
                && let Ok(output) =
                    binary("kvctl").args(["-e", &self.client]).args(command).output()
            {
                print!("{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
            }
        }
    }
}

impl Node {
    /// Starts a node with its data in `directory/name`, and waits until it is ready.
    pub(super) fn start(
        directory: &Path,
        name: &str,
        flags: &[&str],
        network: Option<&Arc<Network>>,
    ) -> Self {
        let mut node = Self::new(directory, directory.join(name), name, flags);
        if let Some(network) = network {
            node.advertised = network.start_proxy(name, &node.peer);
            node.flags.extend(["--peer-advertise".to_owned(), node.advertised.clone()]);
            node.network = Some(Arc::clone(network));
        }
        node.restart();
        node
    }

    /// Starts a node with the data directory `data`.
    pub(super) fn start_in(directory: &Path, data: PathBuf, name: &str, flags: &[&str]) -> Self {
        let mut node = Self::configured_in(directory, data, name, flags);
        node.restart();
        node
    }

    /// Configures a node without starting it.
    pub(crate) fn configured(directory: &Path, name: &str, flags: &[&str]) -> Self {
        // The caller builds a cluster by hand, which usually has three nodes.
        capacity::reserve(3);
        std::fs::create_dir_all(directory).unwrap();
        Self::new(directory, directory.join(name), name, flags)
    }

    /// Like [`Self::configured`], with the data directory `data`.
    pub(crate) fn configured_in(
        directory: &Path,
        data: PathBuf,
        name: &str,
        flags: &[&str],
    ) -> Self {
        Self::new(directory, data, name, flags)
    }

    fn new(directory: &Path, data: PathBuf, name: &str, flags: &[&str]) -> Self {
        capacity::reserve(1);
        let [client, peer, http] = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
        let mut flags: Vec<String> = flags.iter().map(ToString::to_string).collect();
        let mut redis = String::new();
        if let Some(at) = flags.windows(2).position(|pair| pair == REDIS) {
            redis = format!("127.0.0.1:{}", free_port());
            flags[at + 1].clone_from(&redis);
        }
        if let Some(at) = flags.windows(2).position(|pair| pair == MEMCACHED) {
            flags[at + 1] = format!("127.0.0.1:{}", free_port());
        }
        if let Some(at) = flags.windows(4).position(|four| four == DISCOVERY) {
            for offset in [1, 3] {
                flags[at + offset] = format!("127.0.0.1:{}", free_port());
            }
        }
        let (name, directory, advertised) = (name.to_owned(), directory.to_owned(), peer.clone());
        let (variables, process, network) = (Vec::new(), None, None);
        Self {
            name,
            client,
            http,
            peer,
            redis,
            advertised,
            network,
            directory,
            data,
            flags,
            variables,
            process,
        }
    }

    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(self.log_path()).unwrap()
    }

    fn log_path(&self) -> PathBuf {
        self.directory.join(format!("{}.log", self.name))
    }

    pub(crate) fn command(&self) -> Command {
        let mut command = binary("kvnode");
        command.args([
            "run",
            "--name",
            &self.name,
            "--listen",
            &self.client,
            "--peer-listen",
            &self.peer,
            "--http-listen",
            &self.http,
        ]);
        command
            .arg("--data-dir")
            .arg(self.data())
            .args(&self.flags)
            .envs(self.variables.iter().cloned());
        command
    }

    /// Starts the node on its previous ports, and waits until it is ready.
    pub(crate) fn restart(&mut self) {
        self.launch();
        self.wait_until_ready();
    }

    /// Waits for the ready line, and takes the node's addresses from it.
    pub(crate) fn wait_until_ready(&mut self) {
        let ready = self.process.as_ref().unwrap().try_line("ready ");
        let ready = ready.unwrap_or_else(|| {
            panic!("{} did not become ready; its log:\n{}", self.name, self.log())
        });
        let field = |key: &str| {
            let found =
                ready.split_whitespace().find_map(|word| word.strip_prefix(key)?.strip_prefix('='));
            found.unwrap_or_else(|| panic!("the ready line has no {key}: {ready}")).to_owned()
        };
        assert_eq!(field("name"), self.name);
        (self.client, self.peer, self.http) = (field("client"), field("peer"), field("http"));
        if !self.redis.is_empty() {
            assert_eq!(field("redis"), self.redis);
        }
    }

    pub(crate) fn memcached(&self) -> &str {
        self.flag(MEMCACHED[0])
    }

    pub(crate) fn sentinel(&self) -> &str {
        self.flag(DISCOVERY[0])
    }

    pub(crate) fn redis_cluster(&self) -> &str {
        self.flag(DISCOVERY[2])
    }

    fn flag(&self, name: &str) -> &str {
        self.flags.iter().skip_while(|flag| *flag != name).nth(1).expect("the node has the flag")
    }

    /// The data directory.
    pub(crate) fn data(&self) -> &Path {
        &self.data
    }

    /// Launches a duplicate with the same name and flags, but other ports and data. Does not wait
    /// for it to be ready.
    pub(crate) fn launch_duplicate(&self, data: PathBuf) -> Self {
        let flags: Vec<&str> = self.flags.iter().map(String::as_str).collect();
        let mut launch_duplicate =
            Self::new(data.parent().unwrap(), data.clone(), &self.name, &flags);
        launch_duplicate.variables.clone_from(&self.variables);
        launch_duplicate.launch();
        launch_duplicate
    }

    /// Copies the data directory. The process is paused meanwhile, so that the copy is consistent.
    pub(crate) fn copy_data(&self, to: &Path) {
        let process = self.process.as_ref().unwrap();
        process.signal(Signal::STOP);
        let copied = Command::new("cp").arg("-r").arg(self.data()).arg(to).status();
        process.signal(Signal::CONT);
        assert!(copied.unwrap().success());
    }

    /// Starts the node without waiting for it.
    pub(crate) fn launch(&mut self) {
        let command = self.command();
        self.launch_with(command);
    }

    /// Like [`Self::launch`], with the command transformed by `wrap`.
    pub(crate) fn launch_as(&mut self, wrap: impl FnOnce(&Command) -> Command) {
        let command = wrap(&self.command());
        self.launch_with(command);
    }

    fn launch_with(&mut self, mut command: Command) {
        let log = File::options().create(true).append(true).open(self.log_path()).unwrap();
        command.stderr(log);
        let process = Process::start(&self.name, command);
        if let Some(network) = &self.network {
            network.register(&self.name, process.id());
        }
        self.process = Some(process);
    }

    /// Whether the HTTP port is open and returns 200 for `path`.
    pub(crate) fn returns_ok(&self, path: &str) -> bool {
        self.try_http(path, ACCEPT_ANY).is_ok_and(|response| response.starts_with("HTTP/1.1 200"))
    }

    /// The HTTP response for `path`, with headers and body.
    pub(crate) fn http(&self, path: &str) -> String {
        self.http_with(path, ACCEPT_ANY)
    }

    /// Like [`Self::http`], with the given request header.
    pub(crate) fn http_with(&self, path: &str, header: &str) -> String {
        self.try_http(path, header).unwrap()
    }

    /// A running node drops its connections too, when it takes over an identity or reopens its
    /// store.
    fn try_http(&self, path: &str, header: &str) -> io::Result<String> {
        xtask::process::http::get(&self.http, path, &[header])
    }

    /// The value of a metric, summed over all its series. Some appear only with their first
    /// measurement, shortly after the node is ready.
    pub(crate) fn metric(&self, name: &str) -> f64 {
        wait_for(&format!("{} has the metric {name}", self.name), || {
            let text = self.http("/metrics");
            let of_name = |line: &&str| line.split(['{', ' ']).next() == Some(name);
            let numbers: Vec<f64> = text
                .lines()
                .filter(of_name)
                .map(|line| line.rsplit(' ').next().unwrap().parse().unwrap())
                .collect();
            (!numbers.is_empty()).then(|| numbers.iter().sum())
        })
    }

    /// The first series of a metric whose labels contain `label`. Returns `None` if there is none
    /// or the node is unreachable.
    pub(crate) fn metric_with(&self, name: &str, label: &str) -> Option<f64> {
        let text = self.try_http("/metrics", ACCEPT_ANY).ok()?;
        let line = text
            .lines()
            .find(|line| line.split('{').next() == Some(name) && line.contains(label))?;
        line.rsplit(' ').next()?.parse().ok()
    }

    /// The most resident memory so far. The code that an unoptimised program has on top of an
    /// optimised one's is not counted.
    #[cfg(feature = "slow")]
    pub(crate) fn peak_mib(&self) -> u64 {
        const CODE_MIB: u64 = 20;
        let mib = |counter| self.process.as_ref().unwrap().memory(counter) >> 20;
        mib("VmHWM") - mib("RssFile").saturating_sub(CODE_MIB)
    }

    pub(crate) fn process(&mut self) -> &mut Process {
        self.process.as_mut().expect("the node should be running")
    }

    /// Waits until this process has verified as many partitions as it shares with other nodes.
    pub(crate) fn wait_until_verified(&self) {
        wait_for(&format!("{} has verified its partitions", self.name), || {
            let shared = self.metric("kvorum_partitions_shared");
            (shared > 0.0 && self.metric("kvorum_verify_partitions_total") >= shared).then_some(())
        });
    }

    /// Stops the node cleanly.
    pub(crate) fn stop(&mut self) {
        self.process().signal(Signal::TERM);
        assert!(self.process().wait().success(), "{}", self.log());
        self.process = None;
    }

    /// Kills the node with SIGKILL.
    pub(crate) fn kill(&mut self) {
        self.process().kill();
        self.process = None;
    }
}
