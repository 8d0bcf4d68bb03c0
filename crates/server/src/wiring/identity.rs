//! Loads or creates the node's identity, and checks for possible data loss.

use crate::host::random;
use crate::storage::data_dir::{DataDir, DataDirError, Identity};
use crate::storage::data_loss::{self, StartConditions};
use crate::wiring::server::ServerError;
use kvorum_config::Config;
use kvorum_control::Founding;
use kvorum_engine::EngineKind;
use kvorum_record::{ClusterId, DirectoryId, NodeId};

pub(crate) fn random() -> Result<u64, ServerError> {
    getrandom::u64().map_err(no_randomness)
}

fn no_randomness(error: getrandom::Error) -> ServerError {
    ServerError::System { what: "random numbers", why: error.to_string() }
}

/// Loads or creates the identity, and durably increments its boot count before it is used.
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
    // Without the saved state, earlier votes are lost, so the directory needs a new id.
    if identity.directory.is_none() || !data_dir.has_state() {
        identity.directory = Some(DirectoryId(random()?).to_string());
    }
    let store = data_dir.path().join(&engine);
    let conditions = StartConditions {
        engine: config.engine,
        durability: config.durability,
        store: &store,
        has_layout,
        new_id: random()?,
        machine: data_loss::machine(),
    };
    data_loss::assess(&mut identity, &conditions);
    data_dir.save_identity(&identity)?;
    if config.engine != EngineKind::Memory {
        data_loss::mark_store(&identity, &store)?;
    }
    Ok(identity)
}

/// The cluster id, secret and plan to use if this node bootstraps a cluster.
pub(crate) fn founding(config: &Config) -> Result<Founding, ServerError> {
    let secret = random::secret().map_err(no_randomness)?;
    let plan = config.founding.clone();
    Ok(Founding { cluster: ClusterId(random()?), secret, plan })
}
