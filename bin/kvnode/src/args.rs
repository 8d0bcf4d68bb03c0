//! Command-line arguments.

use std::path::PathBuf;

use clap::{Parser, Subcommand};
use kvorum_config::{Setting, Settings, SettingsError};

use crate::flags::Flags;

/// A node of Kvorum, a leaderless replicated key-value store.
#[derive(Debug, Parser)]
#[command(
    name = "kvnode",
    version,
    after_help = "\
Examples:
  kvnode dev                                  start a local three-node cluster
  kvnode run --data-dir /var/lib/kvorum       bootstrap a single-node cluster
  kvnode run --seeds 10.0.0.1:7401 --tls-dir certs --cluster-key-file certs/cluster.key
                                              join the cluster of the member at that address
  kvnode config > node.toml                   write an annotated configuration file

Exit codes: 0 success, 2 invalid flag, environment variable or file, 5 any other error."
)]
pub(crate) struct Args {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run one node in the foreground.
    Run(Box<RunArgs>),
    /// Print the effective configuration: each setting with its value, description and origin.
    Config(Box<ConfigArgs>),
    /// Run a local cluster as child processes, for development.
    Dev(Box<DevArgs>),
}

#[derive(Debug, Parser)]
#[command(after_help = "\
Every setting can also be given in the --config file (keys match the flags: `data-dir = \"...\"`) or
in a KVORUM_* environment variable. Flags override the environment, which overrides the file.
`kvnode config` shows the effective values and their origins.

Other machines need a credential: a cluster key to join, and a token to be served. `kvctl cert
create` makes the key and a certificate. On a trusted network, --open turns this protected mode off.

Examples:
  kvnode run                                  bootstrap a single-node cluster in ./kvorum-data
  kvnode run --initial-nodes 3                bootstrap a cluster that starts serving once three
                                              nodes are present
  kvnode run --seeds db1:7401,db2:7401,db3:7401 --tls-dir certs --cluster-key-file certs/cluster.key
                                              on each of three machines: bootstrap a secured
                                              cluster; on a further machine: join it
  kvnode run --seeds 10.0.0.1:7401 --open     join an open cluster
  kvnode run --redis-listen 127.0.0.1:6379    also serve Redis clients

The node prints one line when it is ready to serve, with any further ports added at its end:
  ready name=n1 id=... client=127.0.0.1:7400 peer=127.0.0.1:7401 http=127.0.0.1:7402")]
pub(crate) struct RunArgs {
    #[command(flatten)]
    pub(crate) layers: LayerArgs,

    /// Stop when standard input is closed, so that the node does not outlive its parent process
    #[arg(long, hide = true)]
    pub(crate) stop_with_stdin: bool,
}

#[derive(Debug, Parser)]
#[command(after_help = "\
Takes the same flags, environment variables and file as `kvnode run`, but starts nothing. The output
is a TOML file that reproduces this configuration when passed to `kvnode run --config`.

Examples:
  kvnode config                               show the settings that `kvnode run` would use
  kvnode config --config node.toml --engine memory
  kvnode config > node.toml                   write a configuration file to edit")]
pub(crate) struct ConfigArgs {
    #[command(flatten)]
    pub(crate) layers: LayerArgs,
}

/// The sources of settings other than environment variables.
#[derive(Debug, clap::Args)]
pub(crate) struct LayerArgs {
    /// Read settings from this TOML file [env: KVORUM_CONFIG]
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,

    #[command(flatten)]
    pub(crate) flags: Flags,
}

impl LayerArgs {
    /// Merges these flags, the environment and the configuration file.
    pub(crate) fn load(&self) -> Result<Settings, SettingsError> {
        let variable = |name: &str| std::env::var_os(name);
        Settings::load(self.flags.0.clone(), self.config.as_deref(), variable)
    }
}

#[derive(Debug, Parser)]
#[command(mut_args = hide_setting_from_short_help, after_help = "\
Node i (counting from 0) is named n{i+1}, stores its data in DIR/n{i+1} and logs to DIR/n{i+1}.log.
While this command runs it, DIR/n{i+1}.pid holds its process id.
Its client port is base + 10 i; its peer, HTTP, Redis, Sentinel, Cluster and memcached ports follow.
If one of the last three is taken, the node starts without it. Data is kept across runs in the same
directory. Ctrl-C stops all nodes. The settings of `kvnode run`, which --help lists, apply to every
node, or with --add to the new one. Without --memory, the nodes share the default memory budget of a
single node.

--secure creates a CA, a certificate, a cluster key and the user admin, and requires TLS and tokens.
The files are in DIR/secure, and the command to connect is printed. From then on, every start in DIR
is secure, also without the flag.

Examples:
  kvnode dev                                  three nodes, on ports from 7400
  kvnode dev --nodes 5 --dir /tmp/k5 --base-port 8400
  kvnode dev --engine memory                  data is lost on restart
  kvnode dev --secure                         require TLS and tokens
  kvnode dev --add                            add a node to the running cluster
  kvnode dev --add --join manual              start one that waits for kvctl node add or replace")]
pub(crate) struct DevArgs {
    /// Number of nodes; defaults to 3 for a new cluster, otherwise to the number already in DIR
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=100))]
    pub(crate) nodes: Option<u16>,

    /// Add a node to the cluster that is running in DIR
    #[arg(long, conflicts_with_all = ["nodes", "base_port"])]
    pub(crate) add: bool,

    /// Require TLS and tokens, and print how to connect as an admin
    #[arg(long)]
    pub(crate) secure: bool,

    /// Directory for the nodes' data and logs
    #[arg(long, default_value = "./kvorum-dev", value_name = "DIR")]
    pub(crate) dir: PathBuf,

    /// Client port of the first node; 0 picks free ports
    #[arg(long, default_value_t = 7400, value_name = "PORT")]
    pub(crate) base_port: u16,

    #[command(flatten)]
    pub(crate) flags: Flags,
}

fn hide_setting_from_short_help(flag: clap::Arg) -> clap::Arg {
    let is_setting = Setting::all().iter().any(|setting| flag.get_id() == setting.key());
    flag.hide_short_help(is_setting)
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;
    use std::os::unix::ffi::OsStringExt;

    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_definition_is_consistent() {
        Args::command().debug_assert();
    }

    #[test]
    fn only_the_long_help_of_dev_lists_the_settings() {
        let help = |flag| Args::try_parse_from(["kvnode", "dev", flag]).unwrap_err().to_string();
        assert!(help("-h").lines().count() <= 50, "{}", help("-h"));
        assert!(help("--help").contains("--gc-grace") && !help("-h").contains("--gc-grace"));
    }

    #[test]
    fn run_and_config_take_the_same_settings() {
        let line = [
            "--config",
            "node.toml",
            "--listen",
            "127.0.0.1:0",
            "--seeds",
            "a:1,b:2",
            "--seeds",
            "c:3",
        ];
        let parse = |command: &str| {
            Args::try_parse_from(["kvnode", command].into_iter().chain(line)).unwrap().command
        };
        let (Command::Run(run), Command::Config(config)) = (parse("run"), parse("config")) else {
            panic!()
        };
        assert_eq!(run.layers.flags, config.layers.flags);
        assert_eq!(run.layers.config, config.layers.config);
        assert_eq!(run.layers.flags.0.get("seeds"), Some("a:1,b:2,c:3"));
    }

    #[test]
    fn a_non_utf8_flag_is_named_in_the_error() {
        let wrong = OsString::from_vec(b"n\xff".to_vec());
        let line = ["kvnode".into(), "run".into(), "--name".into(), wrong];
        let error = Args::try_parse_from(line).unwrap_err().to_string();
        assert!(error.contains("flag --name: `n\u{fffd}` is not UTF-8 text"), "{error}");
    }

    #[test]
    fn the_help_names_each_setting_its_default_and_its_variable() {
        let mut command = Args::command();
        let help = command.find_subcommand_mut("run").unwrap().render_long_help().to_string();
        let help = help.split_whitespace().collect::<Vec<_>>().join(" ");
        for setting in Setting::all() {
            let value = format!("<{}>", setting.placeholder());
            let value = if setting.is_switch() { format!("[{value}]") } else { value };
            let flag = format!("--{} {value} {}", setting.key(), setting.help());
            assert!(help.contains(&flag), "{flag}");
        }
        assert!(help.contains("a path [default: ./kvorum-data] [env: KVORUM_DATA_DIR]"), "{help}");
    }
}
