//! The replicas of a restored keyspace. Data that its keyspace confined to some data centres is not
//! restored to others, unless the operator names another replication.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::str::FromStr;

use kvorum_client::Keyspace;
use kvorum_ring::Replication;

use super::{RestoreError, RestoreOptions};
use crate::KeyspaceInfo;

/// The fewest replicas of which a majority survives the loss of one.
const MIN_STRONG_REPLICAS: u32 = 3;

/// A replacement for the replication in a backup. Its text is `cluster`, `3` or `paris=3,rome=2`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum RestoreReplication {
    /// That of the target cluster.
    Cluster,
    /// One of the keyspace's own.
    Own(Replication),
}

impl FromStr for RestoreReplication {
    type Err = kvorum_ring::Error;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text == "cluster" { Ok(Self::Cluster) } else { text.parse().map(Self::Own) }
    }
}

/// The replication that a keyspace should have of its own.
#[derive(Debug, Clone)]
pub(super) struct OwnReplication {
    pub(super) factors: Replication,
    /// Whether a strong keyspace may have fewer than three replicas, as it had in the backup.
    is_forced: bool,
}

/// The number of nodes in each data centre of the target.
type Centres = BTreeMap<String, u32>;

impl OwnReplication {
    /// `None` if the keyspace gets the cluster's. In a restore of all keyspaces, the option applies
    /// only to those with their own replication.
    pub(super) fn of(
        source: &KeyspaceInfo,
        options: &RestoreOptions,
    ) -> Result<Option<Self>, RestoreError> {
        if !source.has_own_replication && options.keyspace.is_none() {
            return Ok(None);
        }
        match &options.replication {
            Some(RestoreReplication::Cluster) => Ok(None),
            Some(RestoreReplication::Own(factors)) => {
                Ok(Some(Self { factors: factors.clone(), is_forced: options.accept_loss }))
            }
            None if source.has_own_replication => match source.replication.parse() {
                Ok(factors) => Ok(Some(Self { factors, is_forced: true })),
                Err(error) => {
                    Err(refusal(&source.name, format!("its replication is invalid: {error}")))
                }
            },
            None => Ok(None),
        }
    }

    /// Checks that the cluster can create the keyspace, and returns its replicas in each data
    /// centre that has any.
    pub(super) fn check_new(
        &self,
        name: &str,
        is_strong: bool,
        centres: &Centres,
    ) -> Result<Vec<u32>, RestoreError> {
        let Self { factors, is_forced } = self;
        let refuse = |why: String| Err(refusal(name, format!("replication {factors} needs {why}")));
        if let Replication::Centres(named) = factors
            && let Some(missing) = named.keys().find(|dc| !centres.contains_key(*dc))
        {
            let existing = Vec::from_iter(centres.keys().map(String::as_str)).join(", ");
            return refuse(format!("data centre {missing}, and the cluster has only {existing}"));
        }
        let mut replicas = Vec::new();
        for (dc, &nodes) in centres {
            let factor = u32::from(factors.factor(dc));
            if nodes < factor {
                return refuse(format!("{factor} nodes in data centre {dc}, which has {nodes}"));
            }
            if factor > 0 {
                replicas.push(factor);
            }
        }
        if is_strong && replicas.iter().sum::<u32>() < MIN_STRONG_REPLICAS && !is_forced {
            return refuse(
                "--accept-loss: with fewer than three replicas, a strong keyspace stops whenever \
                 one of them restarts"
                    .to_owned(),
            );
        }
        Ok(replicas)
    }

    /// Checks that an existing keyspace stores its data only where this replication does. Returns a
    /// warning if the two differ otherwise.
    pub(super) fn check_existing(
        &self,
        target: &Keyspace,
        centres: &Centres,
    ) -> Result<Option<String>, RestoreError> {
        let Keyspace { name, replication, .. } = target;
        let factors = &self.factors;
        let current = replication.parse::<Replication>().ok();
        // Without its own replication, a keyspace may use fallback nodes in any data centre.
        let has_any_fallbacks = !target.has_own_replication() && !target.is_strong();
        let stores_in = |dc: &str| {
            has_any_fallbacks || current.as_ref().is_none_or(|current| current.factor(dc) > 0)
        };
        if let Some(outside) = centres.keys().find(|dc| factors.factor(dc) == 0 && stores_in(dc)) {
            return Err(RestoreError::OtherCentre {
                keyspace: name.clone(),
                replication: factors.to_string(),
                centre: outside.clone(),
            });
        }
        if target.has_own_replication() && current.as_ref() == Some(factors) {
            return Ok(None);
        }
        let whose = if target.has_own_replication() { "its" } else { "the cluster's" };
        Ok(Some(format!(
            "keyspace `{name}` keeps {whose} replication {replication}; to change that, run `kvctl \
             keyspace alter {name} --replication {factors}`"
        )))
    }
}

fn refusal(keyspace: &str, why: String) -> RestoreError {
    RestoreError::Replication { keyspace: keyspace.to_owned(), why }
}
