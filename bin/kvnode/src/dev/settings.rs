//! The settings files of `kvnode dev`: the user's settings, combined with those of each node.

use anyhow::{Result, bail};
use kvorum_config::{MIN_MEMORY, Setting, Settings, default_memory, format_size};
use kvorum_devcluster::{Directory, Node, Secrets};
use kvorum_server::data_dir::{DataDir, DataDirError};

use crate::KVNODE;
use crate::args::DevArgs;

const DEFAULT_NODES: u16 = 3;

/// Keeps the settings files of a running cluster from being overwritten.
pub(super) fn ensure_stopped(directory: &Directory) -> Result<()> {
    Ok(directory
        .ensure_stopped(|data| matches!(DataDir::open(data), Err(DataDirError::Locked(_))))?)
}

/// A cluster whose arguments have been checked, and whose files have not been written yet.
pub(super) struct Plan {
    pub(super) nodes: Vec<Node>,
    /// The user's settings.
    given: Settings,
    is_secure: bool,
}

/// Plans all nodes, including those that were added to an earlier run.
pub(super) fn plan(args: &DevArgs, directory: &Directory) -> Result<Plan> {
    let known = directory.node_count();
    let count = args.nodes.unwrap_or(if known == 0 { DEFAULT_NODES } else { known });
    let is_secure = args.secure || directory.secrets().is_some();
    let given = common(&args.flags.0, is_secure, |name| std::env::var_os(name))?;
    Ok(Plan { nodes: directory.plan(count, args.base_port)?, given, is_secure })
}

/// Writes the settings file of every node.
pub(super) fn write(plan: Plan, directory: &Directory) -> Result<Vec<Node>> {
    let Plan { mut nodes, given, is_secure } = plan;
    let count = nodes.len() as u64;
    for node in &mut nodes {
        check_optional_ports(node);
    }
    let mut defaults = Settings::default();
    if is_secure {
        directory.create_secrets()?.settings().for_each(|(key, value)| defaults.set(key, value));
    }
    defaults.set("console", "data");
    let seeds: Vec<&str> = nodes.iter().map(Node::peer_address).collect();
    defaults.set("seeds", seeds.join(","));
    // A cluster that has grown since its bootstrap would warn about the new count.
    if directory.node_count() == 0 {
        defaults.set("initial-nodes", count.to_string());
    }
    // The nodes share the memory that a single node would use.
    let memory = (default_memory() / count).max(MIN_MEMORY);
    defaults.set("memory", format_size(memory));
    let shared = given.over(defaults);
    nodes.iter().try_for_each(|node| node.write_settings(&file(shared.clone(), node)))?;
    Ok(nodes)
}

/// The settings file of an added node: those of the first node, unless `flags` has others.
pub(super) fn settings_for_added_node(
    directory: &Directory,
    node: &Node,
    flags: &Settings,
) -> Result<String> {
    let given = common(flags, directory.secrets().is_some(), |_| None)?;
    let first = Settings::from_file(&directory.settings_file(1), "`kvnode dev`")?;
    Ok(file(given.over(first), node))
}

/// Whether the nodes, whose settings have been written, serve the console.
pub(super) fn has_console(directory: &Directory) -> bool {
    let settings = Settings::from_file(&directory.settings_file(1), "`kvnode dev`");
    settings.is_ok_and(|settings| settings.get("console") != Some("off"))
}

/// Lets a node start without those of its optional ports that are taken, with a warning.
pub(super) fn check_optional_ports(node: &mut Node) {
    let redis = node.drop_taken_redis_address().map(|address| ("the Redis protocol", address));
    let memcached =
        node.drop_taken_memcached_address().map(|address| ("the memcached port", address));
    for (what, address) in
        redis.into_iter().chain(node.drop_taken_discovery_addresses()).chain(memcached)
    {
        KVNODE.complain(&format!(
            "warning: {} starts without {what}, because {address} is in use; stop the process \
             that listens there, or choose another --base-port",
            node.name()
        ));
    }
}

fn file(mut settings: Settings, node: &Node) -> String {
    // An added node starts from the settings of the first, and may have no Redis port.
    for key in Node::RESERVED_SETTINGS.iter().filter(|key| key.starts_with("redis-")) {
        settings.unset(key);
    }
    settings.unset("memcached-listen");
    node.settings().for_each(|(key, value)| settings.set(key, value));
    format!("# Written by `kvnode dev` at every start.\n{}", settings.to_toml())
}

/// The settings shared by all nodes: flags override environment variables. Invalid settings are
/// reported before any node starts.
fn common(
    flags: &Settings,
    is_secure: bool,
    variable: impl Fn(&str) -> Option<std::ffi::OsString>,
) -> Result<Settings> {
    let common = flags.clone().over(Settings::from_env(variable)?);
    let keys = Setting::all().iter().map(Setting::key);
    let mut reserved = keys.filter(|key| Node::RESERVED_SETTINGS.contains(key));
    if let Some(origin) = reserved.find_map(|key| common.origin(key)) {
        bail!("{origin}: `kvnode dev` chooses it for each node; omit it, or use `kvnode run`");
    }
    let mut node = common.clone();
    node.set("name", "n1");
    if is_secure {
        if let Some(origin) = Secrets::RESERVED_SETTINGS.iter().find_map(|key| common.origin(key)) {
            bail!(
                "{origin}: a secure dev cluster has its own certificate and key; omit it, or use \
                 another --dir without --secure"
            );
        }
        // Stands in for the directory that is created later; --tls-client-ca needs one.
        node.set("tls-dir", "secure");
    }
    node.validate()?;
    Ok(common)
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

    fn plan(args: &DevArgs) -> Result<Vec<Node>> {
        let directory = Directory::new(&args.dir);
        write(super::plan(args, &directory)?, &directory)
    }

    fn check_stopped(dir: &std::path::Path) -> Result<()> {
        ensure_stopped(&Directory::new(dir))
    }

    fn error_for(line: &[&str], variable: Option<(&str, &str)>) -> String {
        let variable = |name: &str| {
            variable.filter(|(given, _)| *given == name).map(|(_, value)| value.into())
        };
        let args = dev_args(line);
        common(&args.flags.0, args.secure, variable).unwrap_err().to_string()
    }

    #[test]
    fn reserved_and_invalid_settings_are_rejected_with_their_origin() {
        let flag = error_for(&["--listen", "127.0.0.1:1"], None);
        assert!(flag.starts_with("flag --listen: `kvnode dev` chooses it"), "{flag}");
        let variable = error_for(&[], Some(("KVORUM_NAME", "n7")));
        assert!(
            variable.starts_with("variable KVORUM_NAME: `kvnode dev` chooses it"),
            "{variable}"
        );
        let key = error_for(&["--secure", "--cluster-key-file", "k"], None);
        assert!(key.starts_with("flag --cluster-key-file: a secure dev cluster has"), "{key}");
        let engine = error_for(&[], Some(("KVORUM_ENGINE", "rocks")));
        assert_eq!(engine, "variable KVORUM_ENGINE: `rocks` is not one of lsm, sled, memory");
    }

    #[test]
    fn a_running_cluster_keeps_its_settings() {
        let directory = tempfile::tempdir().unwrap();
        let dir = directory.path();
        assert!(check_stopped(dir).is_ok(), "no cluster exists");
        plan(&dev_args(&["--dir", dir.to_str().unwrap(), "--base-port", "8400"])).unwrap();
        assert!(check_stopped(dir).is_ok(), "the cluster has not started");
        let running = DataDir::open(&dir.join("n3")).unwrap();
        let refused = check_stopped(dir).unwrap_err().to_string();
        assert!(
            refused.starts_with("n3 is already running in ") && refused.contains("--dir"),
            "{refused}"
        );
        drop(running);
        assert!(check_stopped(dir).is_ok());
    }

    #[test]
    fn an_added_node_has_the_first_ones_settings_and_its_own_flags() {
        let temporary = tempfile::tempdir().unwrap();
        let dir = temporary.path().to_str().unwrap();
        plan(&dev_args(&["--dir", dir, "--engine", "memory", "--base-port", "8400"])).unwrap();
        let directory = Directory::new(temporary.path());
        let node = directory.next_node().unwrap();
        let added = |flags| settings_for_added_node(&directory, &node, &dev_args(flags).flags.0);
        let file = added(&["--add", "--join", "manual"]).unwrap();
        for line in ["name = \"n4\"", "engine = \"memory\"", "join = \"manual\""] {
            assert!(file.contains(line), "{file}");
        }
        assert!(added(&["--add", "--name", "other"]).is_err());
    }

    #[test]
    fn each_node_file_has_generated_and_user_settings() {
        let directory = tempfile::tempdir().unwrap();
        let dir = directory.path().to_str().unwrap();
        let nodes =
            plan(&dev_args(&["--dir", dir, "--engine", "memory", "--base-port", "8400"])).unwrap();
        let read = |node: &Node| {
            let file = directory.path().join(node.name()).with_extension("toml");
            Settings::from_file(&file, "flag --config").unwrap().validate().unwrap()
        };
        let configs: Vec<_> = nodes.iter().map(read).collect();
        assert_eq!(
            configs.iter().map(|config| config.name.as_str()).collect::<Vec<_>>(),
            ["n1", "n2", "n3"]
        );
        assert_eq!(configs[1].listen.to_string(), "127.0.0.1:8410");
        assert_eq!(configs[1].http_listen.to_string(), "127.0.0.1:8412");
        let seeds = ["127.0.0.1:8401", "127.0.0.1:8411", "127.0.0.1:8421"];
        assert!(
            configs.iter().all(|config| config.seeds == seeds),
            "all nodes are initial members"
        );
        assert!(configs.iter().all(|config| config.founding.nodes == 3));
        assert_eq!(format!("{:?}", configs[2].engine), "Memory");
        let together: u64 = configs.iter().map(|config| config.memory).sum();
        assert!(together <= default_memory().max(3 * MIN_MEMORY), "{together} bytes");
        let nodes =
            plan(&dev_args(&["--dir", dir, "--memory", "128MiB", "--base-port", "8400"])).unwrap();
        assert!(nodes.iter().all(|node| read(node).memory == 128 << 20));
    }
}
