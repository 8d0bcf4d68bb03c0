//! `kvnode dev`: runs a local cluster with `kvorum-devcluster` and prints its events.

mod settings;

use std::fmt::Display;
use std::io::Write;

use anyhow::{Context, Result, ensure};
use kvorum_devcluster::{Cluster, Directory, Event, Node, joins_by_itself, shell_command};

use crate::args::DevArgs;
use crate::{Failure, KVNODE, check_environment};

pub(crate) fn dev(args: &DevArgs) -> Result<(), Failure> {
    check_environment()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let directory = Directory::new(&args.dir);
    if args.add {
        Ok(runtime.block_on(add(args, &directory))?)
    } else {
        runtime.block_on(run(args, &directory))
    }
}

async fn run(args: &DevArgs, directory: &Directory) -> Result<(), Failure> {
    settings::ensure_stopped(directory)?;
    let plan = settings::plan(args, directory).map_err(Failure::usage)?;
    for node in &plan.nodes {
        node.ensure_ports_are_free()?;
    }
    let nodes = settings::write(plan, directory).map_err(Failure::usage)?;
    print(format!("starting {} nodes in {}", nodes.len(), args.dir.display()));
    if usize::from(directory.node_count()) > nodes.len() {
        print("the directory has data for more nodes: omit --nodes to start them all");
    }
    nodes.iter().for_each(|node| print(format!("  {node}")));
    let mut kvctl = shell_command("kvctl");
    if args.base_port != 7400 {
        kvctl += &format!(" -e {}", nodes[0].client_address());
    }
    let kvnode = std::env::current_exe().context("cannot find the kvnode program")?;
    let connect = directory.secrets().map_or_else(String::new, |secrets| {
        let export = secrets.export_command();
        format!("TLS and a token are required; to connect as the user admin:\n  {export}\n")
    });
    let is_secure = directory.secrets().is_some();
    let ports = redis_hint(&nodes, is_secure).unwrap_or_default() + &memcached_hint(&nodes);
    let scheme = if is_secure { "https" } else { "http" };
    let console = match settings::has_console(directory) {
        true => format!("\nconsole: {scheme}://{}/", nodes[0].http_address()),
        false => String::new(),
    };
    let on_event = |event: Event<'_>| match event {
        Event::Ready => print(format!(
            "{event}\n{connect}try: {kvctl} put hello world; {kvctl} get hello; {kvctl} status    \
             (Ctrl-C stops all nodes){ports}{console}\nprocess ids: {}",
            process_ids(&nodes)
        )),
        Event::StopTimedOut(_) | Event::KillFailed(_) => KVNODE.complain(&event.to_string()),
        _ => print(event),
    };
    Ok(Cluster::new(kvnode, nodes.clone()).run(on_event).await?)
}

fn process_ids(nodes: &[Node]) -> String {
    let with_name = |node: &Node| Some(format!("{} {}", node.name(), node.process_id()?));
    nodes.iter().filter_map(with_name).collect::<Vec<_>>().join(", ")
}

fn memcached_hint(nodes: &[Node]) -> String {
    let addresses: Vec<_> = nodes.iter().filter_map(Node::memcached_address).collect();
    if addresses.is_empty() {
        String::new()
    } else {
        format!("\nmemcached: {}", addresses.join(", "))
    }
}

/// Lines that show how to reach the Redis ports. If the cluster is secure, they use the
/// variables of the printed `export` command.
fn redis_hint(nodes: &[Node], is_secure: bool) -> Option<String> {
    let (_, port) = nodes.iter().find_map(Node::redis_address)?.rsplit_once(':')?;
    let redis_cli = match is_secure {
        true => r#"REDISCLI_AUTH="$KVORUM_TOKEN" redis-cli --tls --cacert "$KVORUM_TLS_CA""#,
        false => "redis-cli",
    };
    let mut hint = format!("\nor with a Redis client: {redis_cli} -p {port} set hello world");
    for (mode, wanted) in
        [("Sentinel (master db0)", "redis-sentinel-listen"), ("Cluster", "redis-cluster-listen")]
    {
        let settings = nodes.iter().flat_map(Node::settings).filter(|(key, _)| *key == wanted);
        let addresses: Vec<_> = settings.map(|(_, address)| address).collect();
        if !addresses.is_empty() {
            hint += &format!("\nRedis {mode}: {}", addresses.join(", "));
        }
    }
    Some(hint)
}

async fn add(args: &DevArgs, directory: &Directory) -> Result<()> {
    let mut node = directory.next_node()?;
    ensure!(
        !args.secure || directory.secrets().is_some(),
        "the cluster in {} is not secure: restart it with --secure, or omit that flag",
        args.dir.display()
    );
    node.ensure_ports_are_free()?;
    settings::check_optional_ports(&mut node);
    let file = settings::settings_for_added_node(directory, &node, &args.flags.0)?;
    let first = directory.add(&node, &file).await?;
    let kvctl = format!("{} -e {}", shell_command("kvctl"), first.client_address());
    let name = node.name();
    if joins_by_itself(&file) {
        print(format!(
            "{name} is up and receiving its share of the data: {kvctl} layout show --watch"
        ));
    } else {
        print(format!(
            "{name} is up, and waits for: {kvctl} node add {name}, or node replace OLD {name}"
        ));
    }
    Ok(())
}

/// Errors are ignored: the cluster keeps running if standard output is closed.
fn print(line: impl Display) {
    let _ = writeln!(std::io::stdout(), "{line}");
}
