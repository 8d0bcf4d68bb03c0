//! Creates, alters and truncates *databases*: the keyspaces that a protocol creates with their
//! first write. It also decides when one may be read as missing.
//!
//! A node whose catalog lacks a database may just be out of date. So it asks the voters, and trusts
//! their answer for a short lease. In return, no node writes to a new database before all members
//! have it, or every lease from before its creation has ended.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kvorum_cluster::{
    CacheSettings, DEFAULT_KEYSPACE_NAME, KeyspaceChange, KeyspaceOptions, Mode, PAIR_BYTES_RANGE,
    View,
};
use kvorum_control::{ChangeErrorKind, ClusterChange, Proposal, Requester};
use kvorum_frontend::{Right, Target};
use kvorum_record::KeyspaceId;
use kvorum_redis_leader::Database;
use kvorum_ring::{PartitionId, Placement};
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::{Instant, timeout_at};

use super::{Admin, AdminError, NodeHandle, layout_of};
use crate::api::{Action, Principal};

/// How long the voters' answer is trusted.
const LEASE: Duration = Duration::from_millis(250);

/// One per protocol.
pub(crate) struct Databases {
    node: Arc<NodeHandle>,
    /// When the voters were last asked, and the catalog version that they had.
    lease: Mutex<Option<(Instant, u64)>>,
    creations: std::sync::Mutex<BTreeMap<&'static str, Arc<Creation>>>,
}

/// The id under which this node may write to a keyspace. It is locked during the creation, so that
/// many first writes make one proposal.
type Creation = Mutex<Option<KeyspaceId>>;

impl Databases {
    pub(crate) fn new(node: Arc<NodeHandle>) -> Self {
        Self { node, lease: Mutex::default(), creations: Default::default() }
    }

    /// Creates a database unless it exists, and waits until it may be written.
    pub(crate) async fn create(
        &self,
        principal: Principal,
        database: Target,
        cache: Option<CacheSettings>,
        deadline: Instant,
    ) -> Result<KeyspaceId, AdminError> {
        let admin = Admin::new(Arc::clone(&self.node), principal);
        let name = database.storage();
        let action = Action::new("keyspace.create", Right::Write).on_target(database);
        admin.authorize(action)?;
        let creation = Arc::clone(kvorum_frontend::lock(&self.creations).entry(name).or_default());
        let mut writable = lock(&creation, deadline).await?;
        let mut view = self.node.view();
        layout_of(&view)?;
        let (keyspace, version) = if let Some(keyspace) = view.catalog.by_name(name) {
            (Some(keyspace.clone()), view.catalog.version())
        } else {
            let change = creation_of(&admin, name, cache);
            let proposal = proposal(change, admin.requester(&[action]));
            let decided = admin
                .administer(action, async |node| node.decide(proposal, left(deadline)).await)
                .await;
            match decided {
                Ok(changed) => (changed.keyspace, changed.version),
                // A node with another placement was first.
                Err(AdminError::Change(error)) if error.kind == ChangeErrorKind::Exists => {
                    view = current_view(&self.node, deadline).await?;
                    (Some(view.catalog.by_name(name).ok_or(error)?.clone()), view.catalog.version())
                }
                Err(error) => return Err(error),
            }
        };
        let since = Instant::now();
        let missing = || AdminError::Internal("the creation returned no keyspace".into());
        let id = keyspace.ok_or_else(missing)?.id;
        if *writable != Some(id) {
            self.node.wait_until_known(version, deadline).await;
            let mut snapshot = self.node.snapshot.clone();
            let confirmed = async {
                while !self.node.unconfirmed(version).is_empty() {
                    if snapshot.changed().await.is_err() {
                        std::future::pending::<()>().await;
                    }
                }
            };
            let _ = timeout_at(since + LEASE, confirmed).await;
            *writable = Some(id);
        }
        Ok(id)
    }

    /// A catalog version that has every database to which a write has completed.
    pub(crate) async fn current_version(&self, deadline: Instant) -> Result<u64, AdminError> {
        let called_at = Instant::now();
        let mut lease = lock(&self.lease, deadline).await?;
        if let Some((_, version)) = lease.filter(|(asked_at, _)| called_at < *asked_at + LEASE) {
            return Ok(version);
        }
        let asked_at = Instant::now();
        let version = ask_voters(&self.node, deadline).await?;
        *lease = Some((asked_at, version));
        Ok(version)
    }

    /// Sets the notification bits of a database, which must exist, and of those of `others` that
    /// the client may write. Waits for the live members.
    pub(crate) async fn set_notifications(
        &self,
        principal: Principal,
        database: Target,
        others: &[Target],
        bits: u32,
        deadline: Instant,
    ) -> Result<(), AdminError> {
        let alter = |target: Target| {
            Action::new("keyspace.alter", Right::Write)
                .on_target(target)
                .on("notify-keyspace-events")
        };
        let action = alter(database);
        let mut actions = vec![action];
        let name = database.storage().into();
        let allowed = others.iter().copied().filter(|other| principal.may(alter(*other)));
        actions.extend(allowed.clone().map(alter));
        let change = KeyspaceChange::SetDefaults {
            name,
            others: allowed.map(|other| other.storage().into()).collect(),
            notifications: Some(bits),
            cache: CacheSettings::default(),
        };
        let admin = Admin::new(Arc::clone(&self.node), principal);
        let proposal = proposal(change, admin.requester(&actions));
        admin.administer(action, async |node| node.propose(proposal, left(deadline)).await).await?;
        Ok(())
    }

    /// The same for its cache settings, which can delete data and so need the right to manage it.
    pub(crate) async fn set_cache(
        &self,
        principal: Principal,
        database: Target,
        others: &[Target],
        settings: CacheSettings,
        deadline: Instant,
    ) -> Result<(), AdminError> {
        let alter = |target: Target| {
            Action::new("keyspace.alter", Right::Manage).on_target(target).on("maxmemory")
        };
        let action = alter(database);
        // The client would take the settings for granted in every database that it uses.
        let admin = Admin::new(Arc::clone(&self.node), principal.clone());
        let view = self.node.view();
        for other in others {
            let write = Action::new("keyspace.alter", Right::Write).on_target(*other);
            if principal.may(write) && !view.catalog.has_cache_settings(other.storage(), settings) {
                admin.authorize(alter(*other))?;
            }
        }
        let allowed = others.iter().copied().filter(|other| principal.may(alter(*other)));
        let actions: Vec<_> = allowed.clone().map(alter).chain([action]).collect();
        let change = KeyspaceChange::SetDefaults {
            name: database.storage().into(),
            others: allowed.map(|other| other.storage().into()).collect(),
            notifications: None,
            cache: settings,
        };
        let proposal = Proposal::new(ClusterChange::Keyspace(change), admin.requester(&actions));
        admin.administer(action, async |node| node.propose(proposal, left(deadline)).await).await?;
        Ok(())
    }

    /// Authorises and audits a flush whose protocol deletes the keys itself.
    pub(crate) async fn admit_flush(
        &self,
        principal: Principal,
        database: Target,
    ) -> Result<(), AdminError> {
        let action = Action::new("keyspace.truncate", Right::Write).on_target(database);
        let check = async |node: &Arc<NodeHandle>| {
            let view = node.view();
            let Some(keyspace) = view.catalog.by_name(database.storage()) else { return Ok(()) };
            keyspace.check_unprotected().map_err(|error| AdminError::invalid(error.to_string()))
        };
        Admin::new(Arc::clone(&self.node), principal).administer(action, check).await
    }

    /// Removes all keys of the databases, which must exist.
    pub(crate) async fn truncate(
        &self,
        principal: Principal,
        databases: &[Target],
        deadline: Instant,
    ) -> Result<(), AdminError> {
        let admin = Admin::new(Arc::clone(&self.node), principal);
        let actions: Vec<_> = databases
            .iter()
            .map(|database| Action::new("keyspace.truncate", Right::Write).on_target(*database))
            .collect();
        let names: Vec<Arc<str>> =
            databases.iter().map(|database| database.storage().into()).collect();
        let change = KeyspaceChange::Truncate { names: names.clone() };
        let proposal = proposal(change, admin.requester(&actions));
        let changed = admin
            .administer_all(&actions, async |node| node.propose(proposal, left(deadline)).await)
            .await?;
        self.node.complete_truncation(&names, changed.version, deadline).await.map(drop)
    }
}

impl NodeHandle {
    /// The placement for a database that does not exist yet.
    pub(crate) fn new_database_placement(&self) -> Placement {
        self.database_placement.unwrap_or(Placement::Single(PartitionId(0)))
    }
}

impl Admin {
    /// The placement of a strong keyspace whose creator, such as an import, specifies none.
    ///
    /// Redis databases follow the setting, and the memcached port's keyspace needs a journal. One
    /// that exists keeps its placement, so that its creation can be repeated through any node.
    pub(crate) fn default_strong_placement(&self, name: &str) -> Placement {
        let view = self.view();
        let setting = if is_redis_database(name) {
            self.node.new_database_placement()
        } else if name == kvorum_memcached::DEFAULT_KEYSPACE {
            Placement::Single(PartitionId(0))
        } else {
            return Placement::Key;
        };
        match (view.catalog.by_name(name), setting) {
            (Some(existing), _) => view.catalog.placement(existing.id),
            (None, Placement::Range(_)) => Placement::Range(view.least_used_partition(name)),
            (None, Placement::Single(_)) => Placement::Single(view.least_used_partition(name)),
            (None, placement) => placement,
        }
    }

    /// Gives a strong keyspace that will be a Redis database the size limits that the Redis port
    /// would give it, unless its creator has chosen `pair_bytes`.
    pub(crate) fn add_database_limits(
        &self,
        name: &str,
        placement: Placement,
        options: &mut KeyspaceOptions,
    ) {
        if !is_redis_database(name) || options.pair_bytes.flatten().is_some() {
            return;
        }
        let view = self.view();
        match view.catalog.by_name(name) {
            None => set_database_limits(placement, options),
            // Repeating a creation must succeed, also if it was made with the cluster's limit.
            Some(existing) if view.catalog.pair_bytes(existing.id).is_none() => {}
            Some(_) => options.pair_bytes = Some(Some(*PAIR_BYTES_RANGE.end())),
        }
    }
}

fn is_redis_database(name: &str) -> bool {
    Database::all().any(|database| database.keyspace() == name)
}

/// Sets the highest size limits. Only a keyspace with journals can have large strings.
fn set_database_limits(placement: Placement, options: &mut KeyspaceOptions) {
    options.pair_bytes = Some(Some(*PAIR_BYTES_RANGE.end()));
    if placement != Placement::Key {
        options.cache.max_value_bytes.get_or_insert(CacheSettings::MAX_VALUE_BYTES);
    }
}

fn creation_of(admin: &Admin, name: &str, cache: Option<CacheSettings>) -> KeyspaceChange {
    // Whether a Redis database evicts must not depend on which protocol writes to it first.
    let cache = cache.filter(|_| !is_redis_database(name));
    let placement = match cache {
        Some(_) => Placement::Single(admin.view().least_used_partition(name)),
        None => admin.default_strong_placement(name),
    };
    let cache = CacheSettings { max_value_bytes: None, ..cache.unwrap_or_default() };
    let mut options = KeyspaceOptions { cache, ..KeyspaceOptions::default() };
    set_database_limits(placement, &mut options);
    KeyspaceChange::create_with(name, Mode::Strong, placement, options)
}

/// The catalog version of a quorum of voters, which even a change that changes nothing needs.
async fn ask_voters(node: &NodeHandle, deadline: Instant) -> Result<u64, AdminError> {
    layout_of(&node.view())?;
    let change = KeyspaceChange::Alter {
        name: DEFAULT_KEYSPACE_NAME.into(),
        options: KeyspaceOptions::default(),
    };
    Ok(node.decide(proposal(change, None), left(deadline)).await?.version)
}

/// Waits briefly for that version.
async fn current_view(node: &NodeHandle, deadline: Instant) -> Result<Arc<View>, AdminError> {
    node.wait_until_known(ask_voters(node, deadline).await?, deadline).await;
    Ok(node.view())
}

/// A proposal for which the right `write` suffices.
fn proposal(change: KeyspaceChange, requester: Option<Requester>) -> Proposal {
    Proposal::new(ClusterChange::Keyspace(change), requester.map(Requester::with_write_access))
}

async fn lock<T>(mutex: &Mutex<T>, deadline: Instant) -> Result<MutexGuard<'_, T>, AdminError> {
    let late =
        |_| AdminError::change(ChangeErrorKind::Rejected, "the voters did not respond in time");
    timeout_at(deadline, mutex.lock()).await.map_err(late)
}

fn left(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(Instant::now())
}
