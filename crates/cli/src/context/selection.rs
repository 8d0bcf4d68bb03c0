//! Chooses the context of a command, and fills in the settings that no flag or variable gives.

use std::io::IsTerminal as _;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command};

use super::{Context, ContextFile};
use crate::credentials::TOKEN_VARIABLE;
use crate::{CredentialArgs, Exit, Failure, Program};

/// The id of the argument `--context`.
pub const FLAG: &str = "context";
const VARIABLE: &str = "KVORUM_CONTEXT";

/// Adds `--context` to a command and all its subcommands.
///
/// It is not a global argument, of which clap keeps only the innermost values. In `kvctl --context
/// prod put k v --context CAUSAL`, that would lose the cluster.
#[must_use]
pub fn add_flag(command: Command) -> Command {
    let flag =
        Arg::new(FLAG).long(FLAG).value_name("NAME").action(ArgAction::Append).help(
            "Use the cluster of this context; see kvctl context --help [env: KVORUM_CONTEXT]",
        );
    command.arg(flag).mut_subcommands(add_flag)
}

/// The values of `--context`, wherever they stand on the command line.
#[must_use]
pub fn flag_values(matches: &ArgMatches) -> Vec<String> {
    let values = levels(matches).filter_map(|level| level.get_many::<String>(FLAG));
    values.flatten().cloned().collect()
}

/// The settings of a command, as its flags, variables and defaults have set them.
#[derive(Debug)]
pub struct Connection<'a> {
    /// The argument `endpoints`.
    pub endpoints: &'a mut Vec<String>,
    /// The argument `keyspace`.
    pub keyspace: &'a mut String,
    /// The flags for TLS and tokens.
    pub credentials: &'a mut CredentialArgs,
}

/// What a command line says about its context. Creating it reads no file.
#[derive(Debug, Clone, Default)]
pub struct Selection {
    name: Option<String>,
    endpoints: Option<ValueSource>,
    keyspace: Option<ValueSource>,
    tls_ca: Option<ValueSource>,
    token_without_tls: Option<ValueSource>,
}

/// The variables that clap does not read.
#[derive(Debug, Default)]
pub(super) struct Variables {
    pub(super) context: Option<String>,
    pub(super) has_token: bool,
}

/// What has become of the contexts.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    NoContext,
    /// The command goes to the cluster of this context.
    Used(String),
    /// This context was named, and supplies its settings for endpoints that it does not list.
    OtherEndpoints(String),
    /// This context is current and has settings, but the command goes elsewhere without them.
    Skipped(String),
}

impl Selection {
    /// `names` are the [`flag_values`] that name contexts.
    ///
    /// # Errors
    /// If they name several.
    pub fn new(mut names: Vec<String>, matches: &ArgMatches) -> Result<Selection, clap::Error> {
        names.dedup();
        if names.len() > 1 {
            let message = "--context names several contexts; give only one";
            return Err(clap::Error::raw(ErrorKind::ArgumentConflict, message));
        }
        Ok(Selection {
            name: names.pop(),
            endpoints: source(matches, "endpoints"),
            keyspace: source(matches, "keyspace"),
            tls_ca: source(matches, "tls_ca"),
            token_without_tls: source(matches, "token_without_tls"),
        })
    }

    /// The context that `--context` names.
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        self.name.as_deref()
    }

    /// Keeps a keyspace that the command has derived from its other arguments.
    pub fn keep_keyspace(&mut self) {
        self.keyspace = Some(ValueSource::CommandLine);
    }

    /// Completes `connection` from the context that `--context` or `KVORUM_CONTEXT` names, or else
    /// from the current one. Returns that name if the command goes to the context's endpoints.
    ///
    /// # Errors
    /// If the file is invalid, or lacks the context.
    pub fn apply(
        &self,
        program: Program,
        connection: Connection<'_>,
    ) -> Result<Option<String>, Failure> {
        let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
        let variables = Variables {
            context: variable(VARIABLE).map(|name| name.to_string_lossy().into_owned()),
            has_token: variable(TOKEN_VARIABLE).is_some(),
        };
        let is_named = self.name.is_some() || variables.context.is_some();
        // A service may have no home directory, or that of another user, which it cannot enter.
        let file = match ContextFile::location() {
            Ok(path) if is_named || path.exists() => ContextFile::read(&path)?,
            Err(failure) if is_named => return Err(failure),
            _ => return Ok(None),
        };
        let by_variable = self.endpoints == Some(ValueSource::EnvVariable);
        match self.resolve(&file, &variables, connection)? {
            Outcome::Used(name) => return Ok(Some(name)),
            Outcome::OtherEndpoints(name) if by_variable => program.complain(&format!(
                "warning: KVORUM_ENDPOINT overrides the endpoints of context `{name}`"
            )),
            Outcome::Skipped(name) if std::io::stderr().is_terminal() => {
                let origin = if by_variable { "KVORUM_ENDPOINT" } else { "-e" };
                program.complain(&format!(
                    "note: {origin} names an endpoint outside context `{name}`, so its keyspace \
                     and credentials are not used; --context {name} uses them"
                ));
            }
            _ => {}
        }
        Ok(None)
    }

    /// Returns the context that the flags alone describe. Variables are left out: they may be
    /// those of another cluster.
    ///
    /// # Errors
    /// If `--endpoint` is missing or invalid, or a file is unusable.
    pub fn to_context(&self, connection: &Connection<'_>) -> Result<Context, Failure> {
        let is_typed = |source| source == Some(ValueSource::CommandLine);
        if !is_typed(self.endpoints) {
            return Err(Failure::new(Exit::Usage, "a context needs endpoints; add -e HOST:PORT"));
        }
        let mut credentials = connection.credentials.clone();
        if !is_typed(self.tls_ca) {
            credentials.tls_ca = None;
        }
        credentials.token_without_tls &= is_typed(self.token_without_tls);
        let keyspace = is_typed(self.keyspace).then(|| connection.keyspace.clone());
        Context::new(connection.endpoints.clone(), keyspace, credentials)
    }

    pub(super) fn resolve(
        &self,
        file: &ContextFile,
        variables: &Variables,
        connection: Connection<'_>,
    ) -> Result<Outcome, Failure> {
        let named = self.name.as_deref().or(variables.context.as_deref());
        let Some(name) = named.or(file.current()) else { return Ok(Outcome::NoContext) };
        let context = file.get(name, Exit::Usage)?;
        if !is_given(self.endpoints) {
            connection.endpoints.clone_from(&context.endpoints);
        }
        let own: Option<Vec<String>> =
            connection.endpoints.iter().map(|given| context.own_endpoint(given)).collect();
        let is_own_cluster = own.is_some();
        if let Some(own) = own {
            *connection.endpoints = own;
        }
        // Other endpoints may be those of another cluster, which must not get this one's token
        // merely because its context is current.
        if !is_own_cluster && named.is_none() {
            let skipped = Outcome::Skipped(name.to_owned());
            return Ok(if context.has_settings() { skipped } else { Outcome::NoContext });
        }
        if let Some(keyspace) = &context.keyspace
            && !is_given(self.keyspace)
        {
            connection.keyspace.clone_from(keyspace);
        }
        self.complete_credentials(connection.credentials, &context.credentials, variables);
        let name = name.to_owned();
        Ok(if is_own_cluster { Outcome::Used(name) } else { Outcome::OtherEndpoints(name) })
    }

    fn complete_credentials(
        &self,
        given: &mut CredentialArgs,
        stored: &CredentialArgs,
        variables: &Variables,
    ) {
        given.tls |= stored.tls;
        if given.tls_ca.is_none() {
            given.tls_ca.clone_from(&stored.tls_ca);
        }
        if !is_given(self.token_without_tls) {
            given.token_without_tls = stored.token_without_tls;
        }
        // A node prefers a token to a certificate, so the stored token would override any of these.
        let has_identity = variables.has_token
            || given.token_file.is_some()
            || given.cluster_key_file.is_some()
            || given.tls_client_cert.is_some();
        if !has_identity {
            given.token_file.clone_from(&stored.token_file);
            given.cluster_key_file.clone_from(&stored.cluster_key_file);
        }
        if given.tls_client_cert.is_none() {
            given.tls_client_cert.clone_from(&stored.tls_client_cert);
            if given.tls_client_key.is_none() {
                given.tls_client_key.clone_from(&stored.tls_client_key);
            }
        }
    }
}

impl Context {
    /// Returns its form of an endpoint, which may add the id of the cluster that is expected there.
    fn own_endpoint(&self, given: &str) -> Option<String> {
        let matches = |own: &&String| {
            *own == given || own.split_once('@').is_some_and(|(_, address)| address == given)
        };
        self.endpoints.iter().find(matches).cloned()
    }
}

fn is_given(source: Option<ValueSource>) -> bool {
    source.is_some_and(|source| source != ValueSource::DefaultValue)
}

/// The matches of the command, and of each subcommand on the command line.
fn levels(matches: &ArgMatches) -> impl Iterator<Item = &ArgMatches> {
    std::iter::successors(Some(matches), |level| level.subcommand().map(|(_, inner)| inner))
}

fn source(matches: &ArgMatches, id: &str) -> Option<ValueSource> {
    levels(matches).find(|level| level.ids().any(|found| found == id))?.value_source(id)
}
