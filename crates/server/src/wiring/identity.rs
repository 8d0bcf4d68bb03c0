//! Which node this is: found in its data directory or drawn anew, and whether it may have lost what
//! it acknowledged.

use kvorum_node::control::Founding;
use kvorum_node::{ClusterId, DirectoryId, NodeId};

use crate::config::Config;
use crate::engine::EngineKind;
use crate::host::random;
use crate::storage::data_dir::{DataDir, DataDirError, Identity};
use crate::storage::data_loss::{self, Circumstances};
use crate::wiring::server::ServerError;

pub(crate) fn random() -> Result<u64, ServerError> {
    getrandom::u64().map_err(no_randomness)
}

fn no_randomness(error: getrandom::Error) -> ServerError {
    ServerError::System { what: "random numbers", why: error.to_string() }
}

/// Finds the node's identity or draws a new one, and counts this start before anything else is done
/// with it.
pub(crate) fn take(
    data_dir: &DataDir,
    config: &Config,
    has_layout: bool,
) -> Result<Identity, ServerError> {
    let engine = config.engine.to_string();
    let mut identity = match data_dir.identity()? {
        Some(identity) => identity,
        None => DataDir::new_identity(NodeId(random()?), engine.clone()),
    };
    if identity.engine != engine {
        return Err(DataDirError::Engine {
            path: data_dir.path().to_owned(),
            made: identity.engine,
        }
        .into());
    }
    identity.boot += 1;
    // Without the state, what was voted for is forgotten.
    if identity.directory.is_none() || !data_dir.has_state() {
        identity.directory = Some(DirectoryId(random()?).to_string());
    }
    let store = data_dir.path().join(&engine);
    let circumstances = Circumstances {
        engine: config.engine,
        durability: config.durability,
        store: &store,
        has_layout,
        new_id: random()?,
        machine: data_loss::machine(),
    };
    data_loss::judge(&mut identity, &circumstances);
    data_dir.save_identity(&identity)?;
    if config.engine != EngineKind::Memory {
        data_loss::mark_store(&identity, &store)?;
    }
    Ok(identity)
}

/// What this node brings if it has to found a cluster.
pub(crate) fn founding(config: &Config) -> Result<Founding, ServerError> {
    let secret = random::secret().map_err(no_randomness)?;
    let plan = config.founding.clone();
    Ok(Founding { cluster: ClusterId(random()?), secret, plan })
}
