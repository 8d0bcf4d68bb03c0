//! The placements of keyspaces, and the decisions of a conversion from one to another.
//! `docs/internals/placement.md` has the rules.

use kvorum_record::{KeyspaceId, RowVersion};
use kvorum_ring::Placement;

use super::{CacheSettings, Catalog, CatalogError, Keyspace, Relocation};
use crate::{Layout, PoolId};

/// A change of a keyspace's placement or pool in progress. The keyspace rejects writes meanwhile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Conversion {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// Its new placement.
    pub placement: Placement,
    /// The pool that receives its copies.
    pub pool: PoolId,
    /// Its new storage id.
    pub storage_id: KeyspaceId,
    /// What the members are doing.
    pub phase: ConversionPhase,
    /// The number of the cluster state that began this attempt.
    pub since: u64,
}

/// A step of a [`Conversion`]. The next one begins when all members have finished it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConversionPhase {
    /// They stop writing, and deliver their counted hints.
    Draining,
    /// They copy the records to their new partitions.
    Copying,
    /// They learn that reads use the new placement.
    Switching,
    /// Before the switch of a strong keyspace, they stop expiring its values.
    Sealing,
}

impl ConversionPhase {
    /// `draining`, `copying`, `sealing` or `switching`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Draining => "draining",
            Self::Copying => "copying",
            Self::Sealing => "sealing",
            Self::Switching => "switching",
        }
    }

    /// The inverse of [`Self::name`].
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Draining, Self::Copying, Self::Sealing, Self::Switching]
            .into_iter()
            .find(|phase| phase.name() == name)
    }
}

impl Conversion {
    fn has_switched(&self) -> bool {
        self.phase == ConversionPhase::Switching
    }

    /// Whether it has to start again, because a replica may be missing acknowledged copies.
    #[inline]
    pub fn is_outdated(&self, layout: &Layout) -> bool {
        let has_changed = |partition| layout.row(partition).since != RowVersion(self.since);
        // The source is one of these two pools. Any other may be assigned or freed meanwhile.
        let mut involved =
            layout.partitions_of(PoolId::SHARED).chain(layout.partitions_of(self.pool));
        !self.has_switched() && involved.any(has_changed)
    }
}

impl Catalog {
    /// The placement of the keyspace with this id.
    #[must_use]
    #[inline]
    pub fn placement(&self, keyspace: KeyspaceId) -> Placement {
        self.index_of_id(keyspace).map_or(Placement::Key, |index| self.keyspaces[index].placement)
    }

    /// The storage id that the causal contexts of a converted keyspace go on naming.
    #[must_use]
    #[inline]
    pub fn context_id(&self, keyspace: KeyspaceId) -> Option<KeyspaceId> {
        self.owner(keyspace)?.context_id
    }

    /// The placement of the data under a keyspace's id or storage id, even that of a conversion.
    pub fn placement_of_storage(&self, id: KeyspaceId) -> Placement {
        let staged = self.conversion().filter(|running| running.storage_id == id);
        staged
            .map(|running| running.placement)
            .or_else(|| Some(self.owner(id)?.placement))
            .unwrap_or_default()
    }

    /// Whether the keyspace with this id or storage id has transactions and watches.
    #[must_use]
    #[inline]
    pub fn has_journals(&self, id: KeyspaceId) -> bool {
        self.is_strong(id) && self.placement_of_storage(id) != Placement::Key
    }

    /// Checks [`Self::has_journals`].
    ///
    /// # Errors
    /// A message with the remedy.
    pub fn require_journals(&self, id: KeyspaceId) -> Result<(), String> {
        let name = self.by_id(id).map_or("NAME", |keyspace| &keyspace.name);
        let remedy = if self.has_journals(id) {
            return Ok(());
        } else if self.is_strong(id) {
            format!("run `kvctl keyspace convert {name} --placement single`")
        } else {
            "create one with `kvctl keyspace create NAME --mode strong --placement single`"
                .to_owned()
        };
        Err(format!(
            "transactions and watches need a strong keyspace with placement `single`, `range` or \
             `tag`, and `{name}` is not one; {remedy}"
        ))
    }

    /// Whether a feed's storage id is the keyspace's, or may be in a later catalog.
    #[inline]
    pub fn may_follow(&self, keyspace: KeyspaceId, id: KeyspaceId) -> bool {
        self.by_storage_id(id)
            .map_or(!self.is_retired(id) && self.may_store(keyspace, id), |owner| {
                owner.id == keyspace
            })
    }

    /// The time up to which a strong keyspace's values had expired before its last conversion.
    #[must_use]
    #[inline]
    pub fn expired_ms(&self, id: KeyspaceId) -> u64 {
        self.owner(id).map_or(0, |keyspace| keyspace.expired_ms)
    }

    /// Raises a keyspace's version floor and its [`Self::expired_ms`], within this version.
    #[must_use]
    pub fn with_handover(mut self, keyspace: KeyspaceId, version: u64, expired_ms: u64) -> Self {
        if let Some(index) = self.index_of_id(keyspace) {
            let keyspace = &mut self.keyspaces[index];
            keyspace.version_floor = keyspace.version_floor.max(version);
            keyspace.expired_ms = keyspace.expired_ms.max(expired_ms);
        }
        self
    }

    /// The conversion in progress. A cluster runs one at a time.
    #[must_use]
    #[inline]
    pub fn conversion(&self) -> Option<&Conversion> {
        self.conversion.as_ref()
    }

    /// The last keyspace whose conversion has failed, until an abort, a truncation or a new one.
    #[must_use]
    #[inline]
    pub fn failed_conversion(&self) -> Option<KeyspaceId> {
        self.failed_conversion
    }

    /// Explains how to spread a `single` keyspace, if the layout has nodes that it cannot use.
    #[must_use]
    pub fn scaling_warning(&self, keyspace: KeyspaceId, layout: &crate::Layout) -> Option<String> {
        let Placement::Single(partition) = self.placement(keyspace) else { return None };
        let name = &self.by_id(keyspace)?.name;
        if layout.nodes_for(self.pool(keyspace)) <= layout.wanted(partition).len() {
            return None;
        }
        Some(format!(
            "more nodes do not help `{name}`, because placement `single` uses one replica set and \
             one thread; {}",
            self.remedy_for_single(keyspace)?
        ))
    }

    /// How a `single` keyspace can be spread. Only a strong one can have ranges.
    pub fn remedy_for_single(&self, keyspace: KeyspaceId) -> Option<String> {
        let name = &self.by_id(keyspace)?.name;
        Some(if self.is_strong(keyspace) {
            format!(
                "spread it with `kvctl keyspace convert {name} --placement range`, which copies \
                 nothing and keeps it atomic"
            )
        } else {
            format!(
                "if each range or transaction fits in a {{tag}}, spread it with `kvctl keyspace \
                 convert {name} --placement tag`"
            )
        })
    }

    /// Sets [`Self::failed_conversion`], within this version.
    #[must_use]
    pub fn with_failed_conversion(self, failed_conversion: Option<KeyspaceId>) -> Self {
        Self { failed_conversion, ..self }
    }

    /// Why this keyspace's conversion has failed, with the remedy.
    #[must_use]
    pub fn conversion_failure(&self, keyspace: KeyspaceId) -> Option<String> {
        let name = &self.by_id(self.failed_conversion.filter(|id| *id == keyspace)?)?.name;
        Some(format!(
            "keyspace `{name}` was not converted, and takes writes as before: it has a stream or a \
             collection above `--max-pair`, a string that large or with memcached's flags, which \
             placement `key` cannot hold, or a corrupt collection; delete those (see `redis-cli \
             --bigkeys`) and convert it again, or \
             dismiss this with `kvctl keyspace convert {name} --abort`"
        ))
    }

    /// Adds received or stored placements, each with its [context id](Self::context_id), to a
    /// catalog from [`Self::with_storage_ids`].
    ///
    /// # Errors
    ///
    /// Fails if the parts are inconsistent.
    pub fn with_placements(
        mut self,
        keyspaces: impl IntoIterator<Item = (KeyspaceId, Placement, Option<KeyspaceId>)>,
        conversion: Option<Conversion>,
    ) -> Result<Self, CatalogError> {
        let invalid = || CatalogError::Unfit { what: "the placements are inconsistent" };
        for (id, placement, context_id) in keyspaces {
            let index = self.index_of_id(id).ok_or_else(invalid)?;
            self.keyspaces[index].placement = placement;
            self.keyspaces[index].context_id = context_id;
        }
        if let Some(conversion @ Conversion { keyspace, storage_id, .. }) = conversion {
            self.by_id(keyspace).ok_or_else(invalid)?;
            if !conversion.has_switched() && !self.storage.restore_staged(keyspace, storage_id) {
                return Err(invalid());
            }
        }
        Ok(Self { conversion, ..self })
    }

    /// The conversion of the keyspace with this id or storage id.
    #[inline]
    pub fn conversion_of(&self, id: KeyspaceId) -> Option<&Conversion> {
        self.conversion().filter(|running| running.keyspace == self.storage.owner(id).unwrap_or(id))
    }

    /// Whether a conversion is filling this storage id.
    #[inline]
    pub fn is_staged(&self, id: KeyspaceId) -> bool {
        self.conversion().is_some_and(|running| running.storage_id == id && !running.has_switched())
    }

    /// The keyspaces whose storage id has changed, and not only by truncations.
    pub fn converted_since(&self, before: &Self) -> Vec<KeyspaceId> {
        let ids = before.keyspaces.iter().map(|keyspace| keyspace.id);
        ids.filter(|id| self.storage_id(*id).is_some_and(|now| Some(now) != before.storage_id(*id)))
            .filter(|id| {
                self.placement(*id) != before.placement(*id) || self.context_id(*id).is_some()
            })
            .collect()
    }

    pub(super) fn convert(
        &self,
        name: &str,
        placement: Placement,
    ) -> Result<(Self, Keyspace), CatalogError> {
        let keyspace = self.keyspaces[self.index_of(name)?].clone();
        let goal = self.conversion_of(keyspace.id).map(|running| running.placement);
        if goal.unwrap_or(self.placement(keyspace.id)).name() == placement.name() {
            return Ok((self.clone(), keyspace));
        }

        if keyspace.relocation.is_some_and(|pending| pending.awaits_ranges) {
            let why = format!(
                "the ranges of `{name}` are moving to its new replicas; wait for that, which \
                 `kvctl status` shows"
            );
            return Err(refusal(name, &why));
        }
        if self.ranges(keyspace.id).is_some() && !matches!(placement, Placement::Single(_)) {
            let why = if goal.is_some() {
                format!(
                    "`{name}` is being converted to `single`; wait for that, or run `kvctl \
                     keyspace convert {name} --abort`"
                )
            } else {
                format!(
                    "placement `range` can only be converted to `single`; run `kvctl keyspace \
                     convert {name} --placement single` first"
                )
            };
            return Err(refusal(name, &why));
        }
        if let Placement::Range(_) = placement {
            return match self.placement(keyspace.id) {
                _ if !self.is_strong(keyspace.id) => {
                    Err(refusal(name, "placement `range` needs a strong keyspace"))
                }
                Placement::Single(only) if goal.is_none() => {
                    Ok((self.with_one_range(self.index_of(name)?, only), keyspace))
                }
                _ => {
                    let why = format!(
                        "only placement `single` can be converted to `range`; run `kvctl keyspace \
                         convert {name} --placement single` first"
                    );
                    Err(refusal(name, &why))
                }
            };
        }
        if placement == Placement::Key && self.cache(keyspace.id).limit_bytes().is_some() {
            let why = format!(
                "placement `key` cannot limit the size of a keyspace; run `kvctl keyspace alter \
                 {name} --max-size none` first"
            );
            return Err(refusal(name, &why));
        }
        self.check_no_conversion(name)?;
        Ok((self.with_attempt(keyspace.id, placement), keyspace))
    }

    /// Refuses a change of the keyspace `name` while any conversion runs.
    pub(crate) fn check_no_conversion(&self, name: &str) -> Result<(), CatalogError> {
        let Some(other) = self.conversion().and_then(|running| self.by_id(running.keyspace)) else {
            return Ok(());
        };
        let why = format!(
            "`{0}` is being converted; wait for that, or run `kvctl keyspace convert {0} --abort`",
            other.name
        );
        Err(refusal(name, &why))
    }

    /// The next version, in which a conversion starts with an empty storage id. One that starts
    /// again keeps its pool.
    pub fn with_attempt(&self, keyspace: KeyspaceId, placement: Placement) -> Self {
        let pool = self.conversion_of(keyspace).map_or(self.pool(keyspace), |running| running.pool);
        self.with_attempt_in(keyspace, placement, pool)
    }

    pub(super) fn with_attempt_in(
        &self,
        keyspace: KeyspaceId,
        placement: Placement,
        pool: PoolId,
    ) -> Self {
        let mut next = self.without_attempt(keyspace);
        next.conversion = Some(Conversion {
            keyspace,
            placement: self.placement_in(pool, placement),
            pool,
            storage_id: next.storage.stage(keyspace),
            phase: ConversionPhase::Draining,
            since: next.version,
        });
        next
    }

    /// The next version, in which the keyspace keeps its placement.
    pub fn without_attempt(&self, keyspace: KeyspaceId) -> Self {
        let mut next = self.at(self.version + 1);
        next.end_copy(keyspace);
        next
    }

    /// The next version, after all members have finished the conversion's phase.
    pub fn with_next_phase(&self) -> Option<Self> {
        let running = self.conversion?;
        let mut next = self.at(self.version + 1);
        let phase = match running.phase {
            ConversionPhase::Draining => Some(ConversionPhase::Copying),
            ConversionPhase::Copying if self.is_strong(running.keyspace) => {
                Some(ConversionPhase::Sealing)
            }
            ConversionPhase::Copying | ConversionPhase::Sealing => {
                let keyspace = &mut next.keyspaces[self.index_of_id(running.keyspace)?];
                keyspace.placement = running.placement;
                if keyspace.pool != running.pool {
                    keyspace.pool = running.pool;
                    keyspace.relocation = Some(Relocation {
                        since: self.version + 1,
                        former_storage_id: self.storage_id(running.keyspace),
                        awaits_ranges: false,
                    });
                }
                // The switch raises the version floor, which also ends a pending truncation.
                keyspace.clear_ranges();
                if running.placement == Placement::Key {
                    keyspace.notifications = None;
                    keyspace.cache = CacheSettings::default();
                }
                keyspace.context_id = keyspace.context_id.or(self.storage_id(running.keyspace));
                next.storage.switch(running.keyspace, running.storage_id);
                Some(ConversionPhase::Switching)
            }
            ConversionPhase::Switching => None,
        };
        next.conversion = phase.map(|phase| Conversion { phase, ..running });
        Some(next)
    }

    pub(super) fn abort_conversion(&self, name: &str) -> Result<(Self, Keyspace), CatalogError> {
        let keyspace = self.keyspaces[self.index_of(name)?].clone();
        let running = self.conversion_of(keyspace.id);
        if running.is_none() && self.failed_conversion != Some(keyspace.id) {
            return Ok((self.clone(), keyspace));
        }
        if running.is_some_and(Conversion::has_switched) {
            let why = "it has switched already, and takes writes once all members know that; start \
                       or remove those that `kvctl status` names";
            return Err(refusal(name, why));
        }
        Ok((self.without_attempt(keyspace.id), keyspace))
    }

    /// Ends a keyspace's conversion and retires its copies, unless it has switched.
    pub(super) fn end_copy(&mut self, keyspace: KeyspaceId) {
        self.failed_conversion.take_if(|failed| *failed == keyspace);
        let ended = self
            .conversion
            .take_if(|running| running.keyspace == keyspace && !running.has_switched());
        if let Some(ended) = ended {
            self.storage.release(ended.storage_id);
        }
    }
}

fn refusal(name: &str, why: &str) -> CatalogError {
    CatalogError::Placement { name: super::truncate_name(name), why: why.to_owned() }
}
