//! `kvnode dev`: a local cluster as child processes.
//!
//! Each node has a settings file of its own in the directory, so that one that was stopped or
//! killed can be started again by hand with `kvnode run --config`. The nodes watch their standard
//! input and stop when this process is gone, however it ended.

mod added;

use std::io::{Read, Seek, SeekFrom, Write};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use kvorum_client::{Client, Route};
use kvorum_server::config::default_memory;
use kvorum_server::data_dir::{DataDir, DataDirError};
use kvorum_server::memory::MIN_MEMORY;
use tokio::process::{Child, Command};
use tokio::time::Instant;

use crate::args::DevArgs;
use crate::called::{called, quoted};
use crate::layers::{Settings, Source, unknown};
use crate::settings::{SETTINGS, Setting, size};
use crate::{Failure, effective};

/// How long the nodes may take to find each other.
const FORMATION: Duration = Duration::from_secs(60);
/// How many nodes there are at first.
const NODES: u16 = 3;
/// How long a node may take to stop before it is killed.
const STOPPING: Duration = Duration::from_secs(10);

struct Node {
    name: String,
    client: String,
    peer: String,
    http: String,
    settings: PathBuf,
    log: PathBuf,
    /// None once it has been seen to end.
    process: Option<Child>,
}

pub(crate) fn dev(args: &DevArgs) -> Result<(), Failure> {
    unknown::print_warnings();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    if args.add {
        return Ok(runtime.block_on(added::add(args))?);
    }
    runtime.block_on(cluster(args))
}

async fn cluster(args: &DevArgs) -> Result<(), Failure> {
    refuse_if_it_runs(&args.dir)?;
    let mut nodes = plan(args).map_err(Failure::usage)?;
    say(&format!("starting {} nodes in {}", nodes.len(), args.dir.display()));
    if usize::from(added::known(&args.dir)) > nodes.len() {
        say("more nodes have data there: leave --nodes away to start them all");
    }
    for node in &nodes {
        say(&format!(
            "  {}  client {}  peer {}  http {}  log {}",
            node.name,
            node.client,
            node.peer,
            node.http,
            node.log.display()
        ));
    }
    let mut stop = std::pin::pin!(stop_asked());
    let formed = tokio::select! {
        formed = form(&mut nodes) => formed.map(|()| true),
        () = &mut stop => Ok(false),
    };
    if matches!(formed, Ok(true)) {
        say("cluster ready");
        let endpoint =
            if args.base_port == 7400 { String::new() } else { format!(" -e {}", nodes[0].client) };
        let kvctl = called("kvctl") + &endpoint;
        say(&format!(
            "try: {kvctl} put hello world; {kvctl} get hello; {kvctl} status    (Ctrl-C stops all \
             nodes)"
        ));
        let has_failed = tokio::select! {
            has_failed = watch(&mut nodes) => {
                say("no node is left");
                has_failed
            }
            () = &mut stop => false,
        };
        if has_failed {
            return Err(anyhow!("a node ended with a failure; its log says why").into());
        }
    }
    stop_all(&mut nodes).await;
    Ok(formed.map(drop)?)
}

fn say(line: &str) {
    let mut out = std::io::stdout();
    // Whoever started this may have closed its end; the cluster runs all the same.
    let _ = writeln!(out, "{line}").and_then(|()| out.flush());
}

async fn stop_asked() {
    use tokio::signal::unix::{SignalKind, signal};
    let received = async |kind| match signal(kind) {
        Ok(mut signals) => drop(signals.recv().await),
        Err(_) => std::future::pending().await,
    };
    tokio::select! {
        _ = tokio::signal::ctrl_c() => {}
        () = received(SignalKind::terminate()) => {}
        // Its terminal was closed.
        () = received(SignalKind::hangup()) => {}
    }
}

/// What `kvnode dev` chooses for each node.
const CHOSEN: [&str; 8] = [
    "name",
    "data-dir",
    "listen",
    "peer-listen",
    "http-listen",
    "seeds",
    "advertise",
    "peer-advertise",
];

/// What holds for every node: flags, over variables. A setting that is wrong is told before
/// anything is started.
fn common(
    flags: &Settings,
    variable: impl Fn(&str) -> Option<std::ffi::OsString>,
) -> Result<Settings> {
    let common = flags.clone().over(Settings::from_variables(variable)?);
    let chosen = SETTINGS.iter().filter(|setting| CHOSEN.contains(&setting.key));
    if let Some(value) = chosen.into_iter().find_map(|setting| common.given(setting)) {
        bail!(
            "{}: `kvnode dev` chooses it for each node; leave it away, or use `kvnode run`",
            value.place()
        );
    }
    let mut node = common.clone();
    node.set("name", "n1", Source::Default);
    effective::log(&node)?;
    effective::config(&node)?;
    effective::tuning(&node, None)?;
    Ok(common)
}

/// A cluster that runs keeps its settings files: nothing is written before this is known.
fn refuse_if_it_runs(dir: &Path) -> Result<()> {
    for name in (1..=added::known(dir)).map(|number| format!("n{number}")) {
        let data_dir = dir.join(&name);
        if data_dir.exists()
            && let Err(DataDirError::Locked(_)) = DataDir::open(&data_dir)
        {
            bail!(
                "{name} runs in {} already: stop that cluster, add a node to it with {} dev --add, \
                 or name another --dir",
                dir.display(),
                called("kvnode")
            );
        }
    }
    Ok(())
}

/// Chooses names, ports and places, and writes each node's settings file. Nodes that were added
/// later are started again, too.
fn plan(args: &DevArgs) -> Result<Vec<Node>> {
    let count = match (args.nodes, added::known(&args.dir)) {
        (Some(nodes), _) => nodes,
        (None, 0) => NODES,
        (None, known) => known,
    };
    let common = common(&args.flags, |name| std::env::var_os(name))?;
    std::fs::create_dir_all(&args.dir)
        .with_context(|| format!("cannot create {}", args.dir.display()))?;
    let dir =
        args.dir.canonicalize().with_context(|| format!("cannot use {}", args.dir.display()))?;
    let ports = ports(args.base_port, count)?;
    let addresses: Vec<[String; 3]> =
        ports.iter().map(|ports| ports.map(|port| format!("127.0.0.1:{port}"))).collect();
    let names: Vec<String> = (1..=count).map(|number| format!("n{number}")).collect();
    // All have the same: new ones found the cluster together, or join the one that there is.
    let seeds: Vec<&str> = addresses.iter().map(|[_, peer, _]| peer.as_str()).collect();
    let seeds = seeds.join(",");
    let is_new = added::known(&args.dir) == 0;
    let mut nodes = Vec::new();
    for (name, [client, peer, http]) in names.iter().zip(&addresses) {
        let data_dir = dir.join(name);
        let data_dir = data_dir
            .to_str()
            .with_context(|| format!("{} is not UTF-8 text", data_dir.display()))?;
        let mut chosen = Settings::default();
        let values = [
            ("name", name.as_str()),
            ("data-dir", data_dir),
            ("listen", client),
            ("peer-listen", peer),
            ("http-listen", http),
            ("seeds", &seeds),
        ];
        for (key, value) in values {
            chosen.set(key, value, Source::Default);
        }
        let mut fallback = Settings::default();
        // A cluster that has grown since its bootstrap would warn about the new count.
        if is_new {
            fallback.set("initial-nodes", count.to_string(), Source::Default);
        }
        // They share one machine, and what one node would take of it.
        let memory = (default_memory() / u64::from(count)).max(MIN_MEMORY);
        fallback.set("memory", size(memory), Source::Default);
        let settings = chosen.over(common.clone()).over(fallback);
        let path = args.dir.join(format!("{name}.toml"));
        let text = file(&settings);
        std::fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))?;
        nodes.push(Node {
            name: name.clone(),
            client: client.clone(),
            peer: peer.clone(),
            http: http.clone(),
            settings: path,
            log: args.dir.join(format!("{name}.log")),
            process: None,
        });
    }
    Ok(nodes)
}

/// What is set, as a settings file.
fn file(settings: &Settings) -> String {
    let line =
        |setting: &'static Setting| settings.given(setting).map(|value| value.to_toml() + "\n");
    let head = "# Written by `kvnode dev` at every start.\n".to_owned();
    std::iter::once(head).chain(SETTINGS.iter().filter_map(line)).collect()
}

/// Client, peer and HTTP port of each node.
fn ports(base_port: u16, nodes: u16) -> Result<Vec<[u16; 3]>> {
    if base_port == 0 {
        let free: Vec<TcpListener> = (0..3 * nodes)
            .map(|_| TcpListener::bind("127.0.0.1:0"))
            .collect::<std::io::Result<_>>()
            .context("no free ports")?;
        let ports: Vec<u16> = free
            .iter()
            .map(|listener| listener.local_addr().map(|address| address.port()))
            .collect::<std::io::Result<_>>()?;
        return Ok(ports.chunks_exact(3).map(|ports| [ports[0], ports[1], ports[2]]).collect());
    }
    (0..nodes).map(|node| ports_of(base_port, node)).collect()
}

/// Those of one node, counted from 0.
fn ports_of(base_port: u16, node: u16) -> Result<[u16; 3]> {
    if base_port == 0 {
        return ports(0, 1).map(|ports| ports[0]);
    }
    let last = u32::from(base_port) + 10 * u32::from(node) + 2;
    let last = u16::try_from(last).map_err(|_| {
        let nodes = node + 1;
        anyhow!("--base-port {base_port}: {nodes} nodes need ports up to {last}, beyond 65535")
    })?;
    Ok([last - 2, last - 1, last])
}

/// Starts the nodes and waits until each says that all are up and every partition has its replicas.
async fn form(nodes: &mut [Node]) -> Result<()> {
    for node in nodes.iter_mut() {
        node.process = Some(start(node)?);
    }
    let deadline = Instant::now() + FORMATION;
    let count = nodes.len();
    let mut waiting: Vec<usize> = (0..count).collect();
    while let Some(index) = waiting.last().copied() {
        for node in nodes.iter_mut() {
            if let Some(ended) =
                node.process.as_mut().and_then(|process| process.try_wait().transpose())
            {
                node.process = None;
                bail!("{} did not start ({}): {}", node.name, ended?, last_line(&node.log));
            }
        }
        let Some(missing) = missing(&nodes[index].client, count).await else {
            waiting.pop();
            continue;
        };
        if Instant::now() > deadline {
            bail!(
                "the cluster was not complete after {} s: {}: {missing}; look at {}",
                FORMATION.as_secs(),
                nodes[index].name,
                nodes[index].log.display()
            );
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}

/// What a node lacks to be part of a complete cluster.
async fn missing(endpoint: &str, nodes: usize) -> Option<String> {
    let config = kvorum_client::Config::new([endpoint])
        .route(Route::Endpoints)
        .timeout(Duration::from_secs(2));
    let status = match Client::connect(config).await {
        Ok(client) => client.status().await,
        Err(error) => Err(error),
    };
    match status {
        Err(error) => Some(error.to_string()),
        Ok(status) if status.partitions == 0 => Some(
            status.warnings.into_iter().next().unwrap_or_else(|| "there is no layout".to_owned()),
        ),
        Ok(status) => {
            let up = status.members.iter().filter(|member| member.state == "up").count();
            let not_ready = || format!("{} does not serve yet", status.answered_by);
            if up < nodes {
                Some(format!("{up} of {nodes} nodes are up"))
            } else {
                (!status.ready).then(not_ready)
            }
        }
    }
}

fn start(node: &Node) -> Result<Child> {
    // It asks for what happens now; mostly it is not there.
    let _ = std::fs::remove_file(node.settings.with_extension("start"));
    let program = std::env::current_exe().context("cannot find the kvnode program")?;
    let log = std::fs::OpenOptions::new().create(true).append(true).open(&node.log);
    let log = log.with_context(|| format!("cannot write {}", node.log.display()))?;
    let mut command = Command::new(program);
    command.arg("run").arg("--config").arg(&node.settings).arg("--stop-with-stdin");
    // The variables have been read already; a node must not see another's.
    for (variable, _) in std::env::vars_os()
        .filter(|(variable, _)| variable.to_string_lossy().starts_with("KVORUM_"))
    {
        command.env_remove(variable);
    }
    // A group of its own: Ctrl-C reaches this process alone, which then stops the nodes.
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log).process_group(0);
    command.spawn().with_context(|| format!("cannot start {}", node.name))
}

fn last_line(log: &Path) -> String {
    const TAIL_BYTES: u64 = 64 << 10;
    let mut tail = Vec::new();
    // If the log cannot be read, the result names it instead.
    let _ = std::fs::File::open(log).and_then(|mut file| {
        file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(TAIL_BYTES)))?;
        file.take(TAIL_BYTES).read_to_end(&mut tail)
    });
    let text = String::from_utf8_lossy(&tail);
    text.lines().last().map_or_else(|| format!("see {}", log.display()), ToOwned::to_owned)
}

/// Tells of nodes that end, and starts one again when a file `NAME.start` stands beside its
/// settings; returns when all have ended, those too that were started again by hand. Whether the
/// last that was seen to end had failed.
async fn watch(nodes: &mut Vec<Node>) -> bool {
    let mut has_failed = false;
    while nodes.iter().any(|node| node.process.is_some()) || any_answers(nodes).await {
        let known = nodes.len();
        nodes.extend(added::next(nodes));
        for (index, node) in nodes.iter_mut().enumerate() {
            if node.process.is_none() && node.settings.with_extension("start").exists() {
                match start(node) {
                    Ok(process) => {
                        node.process = Some(process);
                        let again = if index < known { " again" } else { "" };
                        say(&format!("{} is started{again}", node.name));
                    }
                    Err(error) => say(&format!("{error:#}")),
                }
            }
            if let Some(Ok(ended)) =
                node.process.as_mut().and_then(|process| process.try_wait().transpose())
            {
                node.process = None;
                has_failed = !ended.success();
                let (kvnode, settings) = (called("kvnode"), quoted(&node.settings));
                say(&format!(
                    "{} has stopped ({ended}); to start it again: {kvnode} run --config {settings}",
                    node.name
                ));
            }
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    has_failed
}

/// Whether somebody listens where one of the nodes does.
async fn any_answers(nodes: &[Node]) -> bool {
    for node in nodes {
        if tokio::net::TcpStream::connect(&node.client).await.is_ok() {
            return true;
        }
    }
    false
}

/// Closes every node's standard input, which asks it to stop, and waits.
async fn stop_all(nodes: &mut [Node]) {
    let mut stopping = Vec::new();
    for node in nodes {
        if let Some(mut process) = node.process.take() {
            drop(process.stdin.take());
            stopping.push((&node.name, process));
        }
    }
    let deadline = Instant::now() + STOPPING;
    for (name, mut process) in stopping {
        if tokio::time::timeout_at(deadline, process.wait()).await.is_err() {
            eprintln!("kvnode: {name} did not stop within {} s and is killed", STOPPING.as_secs());
            if let Err(error) = process.kill().await {
                eprintln!("kvnode: {:#}", anyhow!(error).context(format!("cannot kill {name}")));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::args::{Args, Command};

    fn dev_args(line: &[&str]) -> DevArgs {
        let Command::Dev(args) =
            Args::try_parse_from(["kvnode", "dev"].iter().chain(line)).unwrap().command
        else {
            panic!("{line:?}");
        };
        *args
    }

    fn complaint(line: &[&str], variable: Option<(&str, &str)>) -> String {
        let variable = |name: &str| {
            variable.filter(|(given, _)| *given == name).map(|(_, value)| value.into())
        };
        common(&dev_args(line).flags, variable).unwrap_err().to_string()
    }

    #[test]
    fn what_dev_chooses_or_what_is_wrong_is_refused_with_its_place() {
        let flag = complaint(&["--listen", "127.0.0.1:1"], None);
        assert!(flag.starts_with("flag --listen: `kvnode dev` chooses it"), "{flag}");
        let variable = complaint(&[], Some(("KVORUM_NAME", "n7")));
        assert!(
            variable.starts_with("variable KVORUM_NAME: `kvnode dev` chooses it"),
            "{variable}"
        );
        let engine = complaint(&[], Some(("KVORUM_ENGINE", "rocks")));
        assert_eq!(engine, "variable KVORUM_ENGINE: `rocks` is not one of lsm, sled, memory");
    }

    #[test]
    fn a_cluster_that_runs_keeps_its_settings() {
        let directory = tempfile::tempdir().unwrap();
        let dir = directory.path();
        assert!(refuse_if_it_runs(dir).is_ok(), "there is none");
        plan(&dev_args(&["--dir", dir.to_str().unwrap(), "--base-port", "8400"])).unwrap();
        assert!(refuse_if_it_runs(dir).is_ok(), "it has not begun");
        let running = DataDir::open(&dir.join("n3")).unwrap();
        let refused = refuse_if_it_runs(dir).unwrap_err().to_string();
        assert!(refused.starts_with("n3 runs in ") && refused.contains("--dir"), "{refused}");
        drop(running);
        assert!(refuse_if_it_runs(dir).is_ok());
    }

    #[test]
    fn each_node_gets_a_file_that_holds_what_was_chosen_and_what_was_given() {
        let directory = tempfile::tempdir().unwrap();
        let dir = directory.path().to_str().unwrap();
        let nodes =
            plan(&dev_args(&["--dir", dir, "--engine", "memory", "--base-port", "8400"])).unwrap();
        let read = |node: &Node| {
            effective::config(&Settings::read(&node.settings, "flag --config").unwrap()).unwrap()
        };
        let configs: Vec<_> = nodes.iter().map(read).collect();
        assert_eq!(
            configs.iter().map(|config| config.name.as_str()).collect::<Vec<_>>(),
            ["n1", "n2", "n3"]
        );
        assert_eq!(configs[1].listen.to_string(), "127.0.0.1:8410");
        assert_eq!(configs[1].http_listen.to_string(), "127.0.0.1:8412");
        let seeds = ["127.0.0.1:8401", "127.0.0.1:8411", "127.0.0.1:8421"];
        assert!(configs.iter().all(|config| config.seeds == seeds), "they found it together");
        assert!(configs.iter().all(|config| config.founding.nodes == 3));
        assert_eq!(format!("{:?}", configs[2].engine), "Memory");
        let together: u64 = configs.iter().map(|config| config.memory).sum();
        assert!(together <= default_memory().max(3 * MIN_MEMORY), "{together} bytes");
        let nodes =
            plan(&dev_args(&["--dir", dir, "--memory", "128MiB", "--base-port", "8400"])).unwrap();
        assert!(nodes.iter().all(|node| read(node).memory == 128 << 20));
    }
}
