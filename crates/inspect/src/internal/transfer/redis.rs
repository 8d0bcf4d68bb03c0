//! The failures of `kvctl import redis://`.

pub mod report;

use std::io;

use kvorum_bulk::{RedisError, RedisImportError, RedisUrl};
use kvorum_cli::internal::quoted;
use kvorum_cli::{Exit, Failure};

use crate::internal::wording::amended;

/// An alternative to a password in the URL, which other users of the machine can read.
pub const PASSWORD_VARIABLE: &str = "KVORUM_REDIS_PASSWORD";
const INCOMPLETE: &str = "The copy is incomplete: run the import again";

/// Explains why the source cannot be read.
pub fn unreadable(url: &RedisUrl, error: &RedisError) -> Failure {
    let password = format!("in the URL or in {PASSWORD_VARIABLE}");
    let scheme = if url.is_tls() {
        "use redis:// if the port has no TLS, or --source-tls-cert if it needs a certificate"
    } else {
        "use rediss:// if the port needs TLS"
    };
    let (exit, advice) = match error {
        RedisError::Connect(_) => {
            (Exit::Unavailable, "check the address, and that Redis is running".into())
        }
        RedisError::Tls(error) => {
            let why = error.reason();
            let advice = format!("give a private CA with --source-tls-ca; {scheme}");
            return Failure::new(Exit::Unavailable, format!("cannot read {url}: {why}; {advice}"));
        }
        RedisError::Io(error) if error.kind() == io::ErrorKind::TimedOut => {
            (Exit::Unavailable, format!("raise --timeout if it is busy, or {scheme}"))
        }
        RedisError::Io(_) => (Exit::Unavailable, format!("check that Redis is running; {scheme}")),
        RedisError::Protocol => (Exit::Other, format!("check the port, and {scheme}")),
        RedisError::PasswordNeeded => (Exit::Refused, format!("give it {password}")),
        RedisError::WrongPassword => (Exit::Refused, format!("check those {password}")),
        RedisError::PasswordUnexpected => (Exit::Refused, format!("remove the one {password}")),
        RedisError::Redirected => {
            (Exit::Refused, "import from each of its primaries, while no slots are moving".into())
        }
        RedisError::Resharding => (Exit::Unavailable, "try again when they have moved".into()),
        RedisError::StaleReplica => {
            let advice = "import from the primary, or wait for the link; if the primary is lost, \
                          promote the replica with `REPLICAOF NO ONE`";
            (Exit::Refused, advice.into())
        }
        RedisError::Sentinel => (Exit::Refused, "use the address of the primary".into()),
        RedisError::Refused { command: "SELECT", .. } => {
            (Exit::Refused, "check the database number at the end of the URL".into())
        }
        _ => (Exit::Refused, "check the server's state, and its user's permissions".into()),
    };
    Failure::new(exit, format!("cannot read {url}: {error}; {advice}"))
}

/// Explains why the import into `keyspace` has ended early.
pub fn failure(keyspace: &str, url: &RedisUrl, error: RedisImportError) -> Failure {
    let failure = match error {
        RedisImportError::Causal => {
            let message = format!(
                "cannot import {url} into `{keyspace}`: it is a causal keyspace; choose a strong \
                 one"
            );
            return Failure::new(Exit::Refused, message);
        }
        RedisImportError::Source(error) => unreadable(url, &error),
        RedisImportError::Write { key, source } => {
            Failure::offering("-w", &format!("import {} from {url}", quoted(&key)), &source)
        }
        other => Failure::other(format!("the import of {url} {other}")),
    };
    amended(failure, |message| {
        let stop = if message.ends_with('?') { "" } else { "." };
        format!("{message}{stop} {INCOMPLETE}")
    })
}
