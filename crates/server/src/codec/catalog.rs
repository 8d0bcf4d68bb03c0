//! Converts keyspaces, catalogs and catalog changes to and from protobuf. The peer protocol, the
//! saved state and the `Admin` service share these messages.

pub(crate) mod ranges;
mod settings;

use std::collections::BTreeSet;

use kvorum_cluster::{
    AbsenceRules, Catalog, CatalogError, Consistency, Conversion, ConversionPhase, Keyspace,
    PoolId, Relocation, Settings,
};
use kvorum_record::{KeyspaceId, NodeId, Secret};
use kvorum_ring::{PartitionId, Partitions, Placement};
use kvorum_wire::v1;

use self::ranges::{pins_from_wire, pins_to_wire, ranges_from_wire, ranges_to_wire};
use self::settings::{cache_from_wire, settings_from_wire, settings_to_wire};
use crate::codec::backup::{backup_from_wire, backup_to_wire};
use crate::codec::security::{security_from_wire, security_to_wire};

pub(crate) use settings::{alteration_from_wire, cache_to_wire, creation_from_wire};

/// Why a message is not a valid keyspace, catalog or catalog change.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BadCatalog {
    /// An unknown consistency level or consistency mode.
    #[error("{0}")]
    Level(String),
    /// A minimum above any possible replica count.
    #[error("min_{kind} {minimum} exceeds the maximum number of replicas; use a lower value")]
    Minimum { kind: &'static str, minimum: u32 },
    /// An alteration names a field that cannot be altered.
    #[error("`{0}` cannot be altered; {fields} can", fields = settings::alterable_fields())]
    Field(String),
    /// A new strong keyspace has consistency settings of its own.
    #[error(
        "a strong keyspace always uses a majority of the replicas; omit the consistency \
         levels, their minimums and the sloppy quorum"
    )]
    StrongSettings,
    /// An unknown placement.
    #[error("`{0}` is not a placement; use `key`, `tag`, `single` or `range`")]
    Placement(String),
    /// Boundaries for a keyspace that has no ranges.
    #[error("`--split-at` needs placement `range`; add `--mode strong --placement range`")]
    BoundariesWithoutRanges,
    /// A boundary that no key can equal.
    #[error("a key for `--split-at` must have 1 to 1,024 bytes, but one has {0}")]
    BoundaryLength(usize),
    /// More boundaries than a keyspace may have.
    #[error("a keyspace can be split at up to 1,023 keys, not {0}; use fewer for `--split-at`")]
    BoundaryCount(usize),
    /// An unknown letter in `notify_keyspace_events`.
    #[error("`{0}` is not a set of notifications; use letters of `Ag$lshzxeKEtmdn`, as in Redis")]
    Notifications(String),
    /// An unknown eviction policy.
    #[error("`{0}` is not an eviction policy; use `lru`, `volatile-lru` or `none`")]
    Eviction(String),
    /// The secret has the wrong length.
    #[error("its secret has {0} bytes, not 32")]
    Secret(usize),
    /// The catalog is inconsistent.
    #[error(transparent)]
    Catalog(#[from] CatalogError),
    /// The users or the security policy are inconsistent.
    #[error(transparent)]
    Security(#[from] kvorum_auth::SecurityError),
    /// The record of the last backup is invalid.
    #[error(transparent)]
    Backup(#[from] kvorum_cluster::BadBackupRecord),
}

/// Encodes a keyspace without its replication factor, which belongs to the layout.
pub(crate) fn keyspace_to_wire(catalog: &Catalog, keyspace: &Keyspace) -> v1::Keyspace {
    let Keyspace { id, name, mode, settings, .. } = keyspace;
    let placement = catalog.placement(*id);
    v1::Keyspace {
        id: id.0,
        mode: mode.to_string(),
        is_protected: keyspace.is_protected,
        pool: catalog.pool(*id).0.into(),
        version_floor: catalog.version_floor(*id),
        // Empty for `key`, so that all versions encode the same state.
        placement: if placement == Placement::Key { String::new() } else { placement.to_string() },
        partition: placement.first_partition().map_or(0, |first| first.0.into()),
        ranges: catalog.ranges(*id).map(|ranges| ranges_to_wire(ranges)),
        pins: pins_to_wire(catalog, *id),
        split_size_bytes: catalog.ranges(*id).map(|_| catalog.split_bytes(*id).unwrap_or(0)),
        ..settings_to_wire(name, settings)
    }
}

pub(crate) fn placement_from_wire(
    name: &str,
    single: PartitionId,
) -> Result<Placement, BadCatalog> {
    Placement::from_name(name, single)
        .ok_or_else(|| BadCatalog::Placement(name.chars().take(64).collect()))
}

fn keyspace_from_wire(keyspace: &v1::Keyspace) -> Result<Keyspace, BadCatalog> {
    let settings = settings_from_wire(keyspace)?;
    // Versions up to 0.3.0 store their default as `SLOPPY`, although no user has chosen it.
    let consistency = match settings.consistency {
        Some(Consistency::Sloppy) if !keyspace.is_sloppy_chosen => None,
        chosen => chosen,
    };
    let settings = Settings { consistency, ..settings };
    let name = keyspace.name.as_str().into();
    let mut decoded =
        Keyspace::new(KeyspaceId(keyspace.id), name, keyspace.mode.parse()?, settings);
    decoded.is_protected = keyspace.is_protected;
    Ok(decoded)
}

pub(crate) fn catalog_to_wire(catalog: &Catalog) -> v1::Catalog {
    let to_wire = |keyspace: &Keyspace| v1::Keyspace {
        max_pair_bytes: catalog.pair_bytes(keyspace.id),
        storage_id: catalog.storage_id(keyspace.id).filter(|id| *id != keyspace.id).map(|id| id.0),
        expired_ms: catalog.expired_ms(keyspace.id),
        pending_truncation: catalog.pending_truncation(keyspace.id).unwrap_or(0),
        claimed_partitions: (catalog.claims(keyspace.id).into_iter().flatten())
            .map(|partition| partition.0.into())
            .collect(),
        notifications: catalog.own_notifications(keyspace.id).unwrap_or(0),
        context_id: catalog.context_id(keyspace.id).map(|id| id.0),
        relocation: catalog.relocation(keyspace.id).map(|relocation| v1::Relocation {
            since: relocation.since,
            former_storage_id: relocation.former_storage_id.map(|id| id.0),
            awaits_ranges: relocation.awaits_ranges,
        }),
        ..cache_to_wire(catalog.own_cache(keyspace.id), keyspace_to_wire(catalog, keyspace))
    };
    let default_caches = catalog.default_caches().iter().map(|(name, settings)| {
        cache_to_wire(*settings, v1::Keyspace { name: name.to_string(), ..Default::default() })
    });
    let defaults = catalog.default_notifications().iter().map(|(name, bits)| {
        let own = catalog.by_name(name).and_then(|keyspace| catalog.own_notifications(keyspace.id));
        v1::DefaultNotifications {
            name: name.to_string(),
            bits: *bits,
            is_overridden: own.is_some(),
        }
    });
    v1::Catalog {
        default_notifications: defaults.collect(),
        default_caches: default_caches.collect(),
        version: catalog.version(),
        pairs_hints: catalog.absence().pairs_hints,
        hints_intact_since: catalog.absence().intact_since,
        excused_node: catalog.absence().excused.map(|node| node.0),
        horizon_ms: catalog.absence().horizon_ms,
        pool_partitions: catalog.pool_partitions().map_or(0, Partitions::count),
        charter: None,
        secret: catalog.secret().map_or_default(|secret| secret.0.to_vec().into()),
        next_id: catalog.next_id(),
        keyspaces: catalog.keyspaces().iter().map(to_wire).collect(),
        storage_counter: catalog.storage_counter(),
        security: security_to_wire(catalog.security()),
        last_backup: catalog.last_backup().map(backup_to_wire),
        failed_conversion: catalog.failed_conversion().map(|id| id.0),
        // Nodes of 0.3.0 give this placement to a new Redis database.
        redis_placement: Placement::Single(PartitionId(0)).to_number(),
        conversion: catalog.conversion().map(|conversion| v1::Conversion {
            keyspace: conversion.keyspace.0,
            placement: conversion.placement.to_number(),
            storage_id: conversion.storage_id.0,
            phase: conversion.phase.name().to_owned(),
            since: conversion.since,
            pool: conversion.pool.0.into(),
        }),
    }
}

pub(crate) fn catalog_from_wire(catalog: v1::Catalog) -> Result<Catalog, BadCatalog> {
    let secret = catalog.charter.map_or(catalog.secret, |charter| charter.secret);
    // Clusters that predate keyspaces have no secret.
    let secret = match secret.len() {
        0 => None,
        length => {
            let secret = <[u8; 32]>::try_from(&secret[..]);
            Some(Secret(secret.map_err(|_| BadCatalog::Secret(length))?))
        }
    };
    let all = || catalog.keyspaces.iter().map(|it| (KeyspaceId(it.id), it));
    let storage_ids = all().filter_map(|(id, it)| Some((id, KeyspaceId(it.storage_id?))));
    let limits = all().filter_map(|(id, it)| Some((id, it.max_pair_bytes?)));
    let keyspaces = all().map(|(_, it)| keyspace_from_wire(it)).collect::<Result<_, _>>()?;
    let decoded = Catalog::from_parts(catalog.version, secret, catalog.next_id, keyspaces)?;
    let floors = all().map(|(id, it)| (id, it.version_floor));
    let decoded = decoded.with_version_floors(floors)?;
    let last_backup = catalog.last_backup.as_ref().map(backup_from_wire).transpose()?;
    let decoded = decoded.with_last_backup(last_backup);
    let decoded = decoded.with_security(security_from_wire(catalog.security)?.into());
    let mut decoded = decoded.with_storage_ids(catalog.storage_counter, storage_ids)?;
    let mut placements = Vec::new();
    let mut pools = Vec::new();
    for (id, keyspace) in all() {
        let single = u16::try_from(keyspace.partition)
            .map_err(|_| CatalogError::Unfit { what: "a placement names no partition" })?;
        let placement = placement_from_wire(&keyspace.placement, PartitionId(single))?;
        decoded = decoded.with_handover(id, 0, keyspace.expired_ms);
        placements.push((id, placement, keyspace.context_id.map(KeyspaceId)));
        let relocation = keyspace.relocation.map(|relocation| Relocation {
            since: relocation.since,
            former_storage_id: relocation.former_storage_id.map(KeyspaceId),
            awaits_ranges: relocation.awaits_ranges,
        });
        pools.push((id, pool_from_wire(keyspace.pool)?, relocation));
    }
    let hash_space = match catalog.pool_partitions {
        0 => None,
        count => Some(Partitions::new(count).map_err(|_| BAD_POOL)?),
    };
    decoded = decoded.with_pools(hash_space, pools)?;
    let conversion = catalog.conversion.as_ref().map(conversion_from_wire).transpose()?;
    decoded = decoded.with_pair_bytes(limits)?.with_placements(placements, conversion)?;
    for (id, keyspace) in all() {
        if keyspace.ranges.is_some() || matches!(decoded.placement(id), Placement::Range(_)) {
            let ranges = ranges_from_wire(keyspace.ranges.as_ref())?;
            let pins = keyspace.pins.as_ref().map(|pins| pins_from_wire(pins, &ranges));
            decoded = decoded.with_ranges(id, ranges, keyspace.split_size_bytes)?;
            decoded = decoded.with_pins(id, pins.transpose()?);
            let pending = Some(keyspace.pending_truncation).filter(|version| *version > 0);
            decoded = decoded.with_pending_truncation(id, pending);
            decoded = decoded.with_claims(id, claims_from_wire(&keyspace.claimed_partitions)?);
        }
    }
    let defaults = &catalog.default_notifications;
    decoded = decoded.with_default_notifications(
        defaults.iter().map(|default| (default.name.as_str().into(), default.bits)),
    );
    for default in &catalog.default_caches {
        decoded =
            decoded.with_default_cache(default.name.as_str().into(), cache_from_wire(default)?);
    }
    for keyspace in &catalog.keyspaces {
        decoded = decoded.with_cache(&keyspace.name, cache_from_wire(keyspace)?)?;
        let default = defaults.iter().find(|default| default.name == keyspace.name);
        if default.is_none_or(|default| default.is_overridden) {
            decoded = decoded.with_notifications(&keyspace.name, keyspace.notifications)?;
        }
    }
    decoded = decoded.with_absence(AbsenceRules {
        pairs_hints: catalog.pairs_hints,
        intact_since: catalog.hints_intact_since,
        excused: catalog.excused_node.map(NodeId),
        horizon_ms: catalog.horizon_ms,
    });
    Ok(decoded.with_failed_conversion(catalog.failed_conversion.map(KeyspaceId)))
}

/// `None` if the claims are unknown.
fn claims_from_wire(partitions: &[u32]) -> Result<Option<BTreeSet<PartitionId>>, CatalogError> {
    if partitions.is_empty() {
        return Ok(None);
    }
    let claims = partitions.iter().map(|partition| u16::try_from(*partition).map(PartitionId));
    let claims = claims.collect::<Result<_, _>>();
    claims.map(Some).map_err(|_| CatalogError::Unfit { what: "a claim names no partition" })
}

fn conversion_from_wire(conversion: &v1::Conversion) -> Result<Conversion, CatalogError> {
    let unknown = || CatalogError::Unfit { what: "a conversion has an unknown placement or phase" };
    Ok(Conversion {
        keyspace: KeyspaceId(conversion.keyspace),
        placement: Placement::from_number(conversion.placement).ok_or_else(unknown)?,
        pool: pool_from_wire(conversion.pool)?,
        storage_id: KeyspaceId(conversion.storage_id),
        phase: ConversionPhase::from_name(&conversion.phase).ok_or_else(unknown)?,
        since: conversion.since,
    })
}

const BAD_POOL: CatalogError = CatalogError::Unfit { what: "the pools are inconsistent" };

fn pool_from_wire(number: u32) -> Result<PoolId, CatalogError> {
    u8::try_from(number).map(PoolId).map_err(|_| BAD_POOL)
}

#[cfg(test)]
mod tests {
    use kvorum_cluster::{KeyspaceChange, KeyspaceOptions, Mode};
    use kvorum_quorum::Level;
    use prost::Message;

    use super::*;
    use crate::codec::client::level_to_wire;

    fn settings() -> Settings {
        Settings {
            read: Some(Level::One),
            write: Some(Level::EachQuorum),
            min_read: 1,
            min_write: 2,
            ttl_ms: Some(9),
            consistency: Some(Consistency::Sloppy),
        }
    }

    fn strong() -> v1::Keyspace {
        v1::Keyspace {
            name: "bank".to_owned(),
            mode: "strong".to_owned(),
            ..v1::Keyspace::default()
        }
    }

    fn catalog() -> Catalog {
        let founded = Catalog::found(Secret([8; 32]));
        let create = |name, mode, settings: Settings| {
            KeyspaceChange::create_with(name, mode, Placement::Key, settings.into())
        };
        let (catalog, _) = founded.apply(&create("plain", Mode::Lww, Settings::default())).unwrap();
        let (catalog, _) = catalog.apply(&create("carts", Mode::Causal, settings())).unwrap();
        let (catalog, _) =
            catalog.apply(&KeyspaceChange::Truncate { names: vec!["carts".into()] }).unwrap();
        let (catalog, _) =
            catalog.apply(&KeyspaceChange::create("bank", Mode::Strong, Placement::Key)).unwrap();
        let raise = KeyspaceChange::RaiseVersionFloor { name: "bank".into(), version: 7 << 16 };
        let backup = kvorum_cluster::BackupRecord::new("b-1", 5, 6).ok();
        let catalog = catalog.apply(&raise).unwrap().0.with_last_backup(backup);
        let catalog = catalog.with_pair_bytes([(KeyspaceId(1), 4096)]).unwrap();
        let carts = (KeyspaceId(3), Placement::Single(PartitionId(5)), Some(KeyspaceId(3)));
        let bank = (KeyspaceId(4), Placement::Tag, None);
        let catalog = catalog.with_placements([carts, bank], None).unwrap();
        let catalog = catalog.with_notifications("bank", 5).unwrap();
        let convert = KeyspaceChange::Convert { name: "carts".into(), placement: Placement::Tag };
        let (catalog, _) = catalog.apply(&convert).unwrap();
        catalog.apply(&KeyspaceChange::Drop { name: "plain".into() }).unwrap().0
    }

    #[test]
    fn a_catalog_round_trips() {
        let bytes = catalog_to_wire(&catalog()).encode_to_vec();
        assert_eq!(catalog_from_wire(v1::Catalog::decode(&bytes[..]).unwrap()).unwrap(), catalog());
    }

    #[test]
    fn a_stored_sloppy_quorum_counts_only_if_a_user_has_chosen_it() {
        let mut wire = catalog_to_wire(&catalog());
        let carts = |wire: &v1::Catalog| {
            catalog_from_wire(wire.clone()).unwrap().by_name("carts").unwrap().settings.consistency
        };
        assert_eq!(carts(&wire), Some(Consistency::Sloppy));
        for keyspace in &mut wire.keyspaces {
            keyspace.is_sloppy_chosen = false;
        }
        assert_eq!(carts(&wire), None);
    }

    #[test]
    fn ranges_round_trip_and_are_checked() {
        let ranges = v1::Ranges {
            split_at: vec!["g".into(), "p".into()],
            partitions: vec![7, 2, 7],
            versions: vec![0, 9, 0],
        };
        let change = KeyspaceChange::Create {
            replication: None,
            name: "split".into(),
            mode: Mode::Strong,
            placement: Placement::Range(PartitionId(7)),
            ranges: Some(ranges_from_wire(Some(&ranges)).unwrap().into()),
            options: KeyspaceOptions::default(),
        };
        let (catalog, _) = catalog().apply(&change).unwrap();
        assert_eq!(catalog_from_wire(catalog_to_wire(&catalog)).unwrap(), catalog);
        let truncate = KeyspaceChange::Truncate { names: vec!["split".into()] };
        let (truncated, split) = catalog.apply(&truncate).unwrap();
        assert_eq!(truncated.pending_truncation(split.id), Some(truncated.version()));
        assert_eq!(catalog_from_wire(catalog_to_wire(&truncated)).unwrap(), truncated);
        let absence = AbsenceRules {
            pairs_hints: true,
            intact_since: Some(3),
            excused: Some(NodeId(4)),
            horizon_ms: 5,
        };
        let claims = Some([PartitionId(7), PartitionId(9)].into());
        let agreed = truncated.with_claims(split.id, claims).with_absence(absence);
        assert_eq!(catalog_from_wire(catalog_to_wire(&agreed)).unwrap(), agreed);
        for pins in [BTreeSet::new(), ["p".into(), "awaited".into()].into()] {
            let pinned = agreed.clone().with_pins(split.id, Some(pins));
            assert_eq!(catalog_from_wire(catalog_to_wire(&pinned)).unwrap(), pinned);
        }

        for spoil in [
            |wire: &mut v1::Keyspace| wire.ranges = None,
            |wire: &mut v1::Keyspace| wire.pins = Some(v1::Pins::default()),
            |wire: &mut v1::Keyspace| wire.placement = "single".into(),
            |wire: &mut v1::Keyspace| wire.ranges.as_mut().unwrap().split_at.reverse(),
            |wire: &mut v1::Keyspace| wire.ranges.as_mut().unwrap().partitions.push(1),
            |wire: &mut v1::Keyspace| wire.ranges.as_mut().unwrap().partitions[1] = 1 << 16,
        ] {
            let mut wire = catalog_to_wire(&catalog);
            spoil(wire.keyspaces.last_mut().unwrap());
            assert!(matches!(catalog_from_wire(wire), Err(BadCatalog::Catalog(_))));
        }
    }

    #[test]
    fn invalid_catalogs_are_rejected() {
        let broken = |spoil: fn(&mut v1::Catalog)| {
            let mut wire = catalog_to_wire(&catalog());
            spoil(&mut wire);
            catalog_from_wire(wire).unwrap_err()
        };
        let short = |wire: &mut v1::Catalog| wire.secret = vec![1; 31].into();
        assert!(matches!(broken(short), BadCatalog::Secret(31)));
        for spoil in [
            |wire: &mut v1::Catalog| wire.next_id = 3,
            |wire: &mut v1::Catalog| wire.keyspaces.reverse(),
            |wire: &mut v1::Catalog| wire.keyspaces.clear(),
            |wire: &mut v1::Catalog| wire.storage_counter = 0,
            |wire: &mut v1::Catalog| wire.keyspaces[1].partition = 1 << 16,
            |wire: &mut v1::Catalog| wire.conversion.as_mut().unwrap().phase.clear(),
            |wire: &mut v1::Catalog| wire.conversion.as_mut().unwrap().storage_id = 1,
            |wire: &mut v1::Catalog| wire.keyspaces[1].storage_id = Some(1),
            |wire: &mut v1::Catalog| wire.keyspaces[0].storage_id = wire.keyspaces[1].storage_id,
            |wire: &mut v1::Catalog| wire.keyspaces[0].max_pair_bytes = Some(1023),
            |wire: &mut v1::Catalog| wire.keyspaces[0].version_floor = 1,
            |wire: &mut v1::Catalog| wire.keyspaces[0].notifications = 1,
            |wire: &mut v1::Catalog| wire.keyspaces[2].version_floor = u64::MAX,
            |wire: &mut v1::Catalog| wire.keyspaces[1].name = "default".to_owned(),
            |wire: &mut v1::Catalog| wire.keyspaces[1].name = "a/b".to_owned(),
            |wire: &mut v1::Catalog| wire.keyspaces[1].mode = "unknown".to_owned(),
            |wire: &mut v1::Catalog| wire.keyspaces = vec![wire.keyspaces[0].clone(); 1001],
        ] {
            assert!(matches!(broken(spoil), BadCatalog::Catalog(_)));
        }
        let too_many = |wire: &mut v1::Catalog| wire.keyspaces[1].min_read = 256;
        assert!(matches!(broken(too_many), BadCatalog::Minimum { kind: "r", minimum: 256 }));
        let level = v1::Level { level: Some(v1::level::Level::Name(99)) };
        let mut wire = catalog_to_wire(&catalog());
        wire.keyspaces[1].read = Some(level);
        assert!(matches!(catalog_from_wire(wire), Err(BadCatalog::Level(_))));
    }

    #[test]
    fn invalid_changes_are_rejected() {
        let keyspace = v1::Keyspace { name: "carts".to_owned(), ..v1::Keyspace::default() };
        let mode = alteration_from_wire(keyspace.clone(), &["mode".to_owned()]);
        assert!(matches!(mode, Err(BadCatalog::Field(field)) if field == "mode"));
        let unknown = v1::Keyspace { mode: "unknown".to_owned(), ..keyspace };
        assert!(matches!(creation_from_wire(&unknown), Err(BadCatalog::Catalog(_))));
    }

    #[test]
    fn a_strong_keyspace_accepts_only_the_settings_that_it_is_listed_with() {
        let listed = catalog_to_wire(&catalog()).keyspaces.pop().unwrap();
        assert_eq!((&*listed.mode, listed.consistency()), ("strong", v1::Consistency::Strict));
        assert_eq!(creation_from_wire(&listed).unwrap(), creation_from_wire(&strong()).unwrap());
        for keyspace in [
            v1::Keyspace { read: Some(level_to_wire(Level::One)), ..strong() },
            v1::Keyspace { write: Some(level_to_wire(Level::All)), ..strong() },
            v1::Keyspace { min_write: 2, ..strong() },
            v1::Keyspace { consistency: v1::Consistency::Sloppy.into(), ..strong() },
        ] {
            assert!(matches!(creation_from_wire(&keyspace), Err(BadCatalog::StrongSettings)));
        }
    }
}
