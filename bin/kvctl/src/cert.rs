//! `kvctl cert create`: a CA, certificates and a cluster key. It contacts no node.

use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use clap::Subcommand;
use kvorum_cli::{Exit, Failure, duration};
use kvorum_inspect::internal::security::cert::{Certificate, Kept, Report, text};
use kvorum_tls::{CertificateDir, Error, IdentityFiles, Issued, ServerTls};

use crate::KVCTL;
use crate::args::Output;
use crate::output::{print, print_json};

#[derive(Debug, Subcommand)]
pub(crate) enum CertCommand {
    /// Create or renew certificates, with a CA and a cluster key if there is no CA
    #[command(after_help = "Examples:
  kvctl cert create --dir certs db1.example db2.example 10.0.0.5
  kvctl cert create --dir certs '*.db.example' --valid-for 90d
  kvctl cert create --dir certs --user shop    a client certificate for a user

Files in DIR:
  ca.crt            for clients: --tls-ca
  ca.key            issues certificates; nodes do not need it, so keep it safe
  tls.crt, tls.key  for all nodes: --tls-dir
  cluster.key       for all nodes: --cluster-key-file; it grants admin rights

List every name and IP address by which clients reach a node, including the
addresses that the nodes advertise. To renew or to add a host, run the command
again with all hosts: it replaces tls.crt and tls.key, and running nodes load
the new files. It never overwrites the CA or the cluster key.")]
    Create(CreateArgs),
}

#[derive(Debug, clap::Args)]
pub(crate) struct CreateArgs {
    /// Host names, wildcards and IP addresses of the nodes
    #[arg(value_name = "HOST", required_unless_present = "users")]
    hosts: Vec<String>,
    /// Directory for the files; created if it does not exist
    #[arg(long, value_name = "DIR", default_value = "certs")]
    dir: PathBuf,
    /// Write client-NAME.crt and client-NAME.key for this user; may be repeated
    #[arg(long = "user", value_name = "NAME")]
    users: Vec<String>,
    /// Create a missing cluster.key even though the CA exists; for a cluster that has no key yet
    #[arg(long)]
    new_cluster_key: bool,
    /// How long the certificates are valid, at most as long as the CA
    #[arg(
        long,
        value_name = "DURATION",
        value_parser = duration::parse_positive,
        // Apple's clients refuse server certificates that are valid for more than 825 days.
        default_value = "730d"
    )]
    valid_for: Duration,
}

pub(crate) fn run(command: CertCommand, output: Output) -> Result<(), Failure> {
    let CertCommand::Create(args) = command;
    let before = IdentityFiles::in_dir(&args.dir).and_then(|files| ServerTls::load(files, None));
    let report = create(&args).map_err(|error| {
        let is_ours = matches!(error, Error::Write { .. } | Error::Library(_));
        Failure::new(if is_ours { Exit::Other } else { Exit::Usage }, error.to_string())
    })?;
    if let (Ok(before), Some(server)) = (before, &report.server) {
        for name in before.certificate().names().iter().filter(|old| !server.names.contains(old)) {
            KVCTL.complain(&format!(
                "warning: the new certificate no longer names {name}; if clients still use that \
                 host, repeat the command with all hosts"
            ));
        }
    }
    for name in report.server.iter().flat_map(|server| &server.names) {
        if name.strip_prefix("*.").is_some_and(|domain| !domain.contains('.')) {
            KVCTL.complain(&format!(
                "warning: most clients match no host with {name}; put at least two labels after \
                 the *, or list the hosts"
            ));
        }
    }
    match output {
        Output::Json => print_json(&report),
        Output::Text => print(text(&report)),
    }
}

fn create(args: &CreateArgs) -> Result<Report, Error> {
    CertificateDir::check_names(&args.hosts, &args.users)?;
    let dir = if args.new_cluster_key {
        CertificateDir::open(&args.dir)?
    } else {
        CertificateDir::open_ca(&args.dir)?
    };
    let kept = |path: PathBuf| Kept { created: dir.created().contains(&path), path: shown(&path) };
    let server = (!args.hosts.is_empty()).then(|| dir.issue_server(&args.hosts, args.valid_for));
    let clients = args.users.iter().map(|user| dir.issue_client(user, args.valid_for));
    Ok(Report {
        dir: shown(&args.dir),
        ca: kept(dir.ca_file()),
        cluster_key: kept(dir.cluster_key_file()),
        has_cluster_key: dir.cluster_key_file().exists(),
        server: server.transpose()?.map(certificate),
        clients: clients.map(|issued| issued.map(certificate)).collect::<Result<_, _>>()?,
    })
}

fn certificate(issued: Issued) -> Certificate {
    let certificate = issued.certificate();
    let names = match certificate.names() {
        [] => certificate.common_name().map(str::to_owned).into_iter().collect(),
        hosts => hosts.to_vec(),
    };
    let expiry = certificate.not_after().duration_since(UNIX_EPOCH).unwrap_or_default();
    let (cert, key) = (shown(issued.files().cert()), shown(issued.files().key()));
    Certificate { cert, key, names, expires_at: expiry.as_secs() * 1000 }
}

fn shown(path: &Path) -> String {
    path.display().to_string()
}
