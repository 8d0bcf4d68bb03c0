//! Tests of catalog changes and validation.

use super::*;
use crate::Consistency;

fn initial() -> Catalog {
    Catalog::found(Secret([7; 32]))
}

fn create(name: &str, mode: Mode) -> KeyspaceChange {
    KeyspaceChange::create(name, mode, Placement::Key)
}

fn drop(name: &str) -> KeyspaceChange {
    KeyspaceChange::Drop { name: name.into() }
}

#[test]
fn a_name_that_is_dropped_and_created_again_gets_another_id() {
    let (catalog, first) = initial().apply(&create("carts", Mode::Causal)).unwrap();
    assert_eq!((catalog.version(), first.id, first.mode), (2, KeyspaceId(2), Mode::Causal));
    let (catalog, gone) = catalog.apply(&drop("carts")).unwrap();
    assert_eq!(
        (catalog.by_id(gone.id), catalog.by_name("carts"), catalog.next_id()),
        (None, None, 3)
    );
    let (catalog, second) = catalog.apply(&create("carts", Mode::Lww)).unwrap();
    assert_eq!((second.id, second.mode), (KeyspaceId(3), Mode::Lww));
    assert_eq!(catalog.by_name("carts"), catalog.by_id(KeyspaceId(3)));
}

#[test]
fn a_protected_keyspace_is_neither_truncated_nor_dropped() {
    let protect = |is_protected| KeyspaceChange::Alter {
        name: "carts".into(),
        options: KeyspaceOptions { is_protected, ..KeyspaceOptions::default() },
    };
    let mut catalog = initial();
    for change in [create("carts", Mode::Strong), protect(Some(true)), protect(None)] {
        catalog = catalog.apply(&change).unwrap().0;
    }
    let truncate = KeyspaceChange::Truncate { names: vec!["default".into(), "carts".into()] };
    for removal in [truncate, drop("carts")] {
        let refusal = CatalogError::Protected { name: "carts".to_owned() };
        assert_eq!(catalog.apply(&removal), Err(refusal));
        assert!(catalog.apply(&protect(Some(false))).unwrap().0.apply(&removal).is_ok());
    }
}

#[test]
fn creating_an_existing_keyspace_is_a_no_op_or_a_conflict() {
    let (catalog, first) = initial().apply(&create("carts", Mode::Causal)).unwrap();
    assert_eq!(catalog.apply(&create("carts", Mode::Causal)).unwrap(), (catalog.clone(), first));
    let exists = CatalogError::Exists { name: "carts".to_owned() };
    assert_eq!(catalog.apply(&create("carts", Mode::Lww)), Err(exists));
}

#[test]
fn an_alteration_changes_only_the_given_settings() {
    let (catalog, before) = initial().apply(&create("carts", Mode::Causal)).unwrap();
    let alter = |options| KeyspaceChange::Alter { name: "carts".into(), options };
    let options =
        KeyspaceOptions { ttl_ms: Some(Some(5)), min_write: Some(2), ..KeyspaceOptions::default() };
    let (catalog, after) = catalog.apply(&alter(options)).unwrap();
    let settings = Settings { ttl_ms: Some(5), min_write: 2, ..before.settings };
    assert_eq!(after, Keyspace { settings, ..before });
    assert_eq!(catalog.apply(&alter(options)).unwrap().0.version(), catalog.version());
    let none = KeyspaceOptions { ttl_ms: Some(None), ..KeyspaceOptions::default() };
    assert_eq!(catalog.apply(&alter(none)).unwrap().1.settings.ttl_ms, None);
    let zero = KeyspaceOptions { ttl_ms: Some(Some(0)), ..KeyspaceOptions::default() };
    assert_eq!(catalog.apply(&alter(zero)), Err(CatalogError::NoLifetime));
}

#[test]
fn lookup_by_name_survives_creates_and_drops() {
    let mut catalog = initial();
    for n in 0..MAX_KEYSPACES as u64 - 1 {
        // Not in name order.
        catalog = catalog.apply(&create(&format!("k{}", n * 7919 % 999), Mode::Lww)).unwrap().0;
    }
    assert_eq!(catalog.apply(&create("one-more", Mode::Lww)), Err(CatalogError::TooMany));
    for n in (0..500).step_by(3) {
        catalog = catalog.apply(&drop(&format!("k{n}"))).unwrap().0;
    }
    for keyspace in catalog.keyspaces() {
        assert_eq!(catalog.by_name(&keyspace.name), Some(keyspace));
    }
    assert_eq!(catalog.by_name(""), catalog.by_name("default"));
    assert!(
        ["k0", "k498", "k", "zz", "one-more"].iter().all(|name| catalog.by_name(name).is_none())
    );
    let parts = (
        catalog.version(),
        catalog.secret().copied(),
        catalog.next_id(),
        catalog.keyspaces().to_vec(),
    );
    assert_eq!(Catalog::from_parts(parts.0, parts.1, parts.2, parts.3), Ok(catalog));
}

#[test]
fn invalid_changes_are_rejected() {
    for name in ["", "-x", "a b", "ä", &"x".repeat(65)] {
        assert!(
            matches!(initial().apply(&create(name, Mode::Lww)), Err(CatalogError::BadName { .. })),
            "{name}"
        );
    }
    assert_eq!(initial().apply(&drop("default")), Err(CatalogError::Permanent));
    assert!(matches!(initial().apply(&drop("carts")), Err(CatalogError::Missing { .. })));
    assert!(matches!("weak".parse::<Mode>(), Err(CatalogError::UnknownMode { .. })));
}

#[test]
fn inconsistent_parts_are_rejected() {
    let (catalog, carts) = initial().apply(&create("carts", Mode::Causal)).unwrap();
    let default = catalog.keyspaces()[0].clone();
    let build =
        |next_id, keyspaces| Catalog::from_parts(2, catalog.secret().copied(), next_id, keyspaces);
    assert_eq!(build(3, vec![default.clone(), carts.clone()]), Ok(catalog.clone()));
    let duplicate = Keyspace { id: KeyspaceId(3), ..carts.clone() };
    for (next_id, keyspaces) in [
        (2, vec![default.clone(), carts.clone()]),
        (3, vec![carts.clone()]),
        (3, vec![carts.clone(), default.clone()]),
        (4, vec![default, carts, duplicate]),
    ] {
        assert!(matches!(build(next_id, keyspaces), Err(CatalogError::Unfit { .. })));
    }
}

#[test]
fn notifications_last_as_long_as_the_journals() {
    let options = KeyspaceOptions { notifications: Some(5), ..KeyspaceOptions::default() };
    let set = KeyspaceChange::Alter { name: "db0".into(), options };
    let converted = |catalog: &Catalog, placement| {
        let started = catalog.convert("db0", placement).unwrap().0;
        std::iter::successors(Some(started), Catalog::with_next_phase).last().unwrap()
    };
    let (catalog, keyspace) = initial().apply(&create("db0", Mode::Strong)).unwrap();
    assert!(matches!(catalog.apply(&set), Err(CatalogError::Placement { .. })));
    let catalog = converted(&catalog, Placement::Tag).apply(&set).unwrap().0;
    assert_eq!(catalog.apply(&set).unwrap().0, catalog);
    let catalog = catalog.apply(&KeyspaceChange::Truncate { names: vec!["db0".into()] }).unwrap().0;
    let catalog = converted(&catalog, Placement::Single(kvorum_ring::PartitionId(1)));
    assert_eq!(catalog.notifications(catalog.storage_id(keyspace.id).unwrap()), 5);
    assert_eq!(converted(&catalog, Placement::Key).notifications(keyspace.id), 0);
}

#[test]
fn a_later_truncation_of_another_keyspace_does_not_put_off_the_end_of_one() {
    let (catalog, first) = initial().apply(&create("db0", Mode::Strong)).unwrap();
    let (catalog, second) = catalog.apply(&create("db1", Mode::Strong)).unwrap();
    let ended = catalog
        .with_pending_truncation(first.id, Some(2))
        .with_pending_truncation(second.id, Some(3))
        .with_truncations_ended(&[(first.id, 70)]);
    assert_eq!(ended.pending_truncation(first.id), None);
    assert_eq!(ended.version_floor(first.id), 70);
    // The reports may not cover the last writes to this one.
    assert_eq!(ended.pending_truncation(second.id), Some(3));
    assert_eq!(ended.version_floor(second.id), 0);
}

#[test]
fn only_the_same_strong_keyspace_can_be_created_again() {
    let (catalog, locks) = initial().apply(&create("locks", Mode::Strong)).unwrap();
    let again = catalog.apply(&create("locks", Mode::Strong));
    assert_eq!(again, Ok((catalog.clone(), locks.clone())));

    let with =
        |name, mode, options| KeyspaceChange::create_with(name, mode, Placement::Key, options);
    let catalog = catalog.apply(&with("plain", Mode::Lww, locks.settings.into())).unwrap().0;
    let with_ttl = KeyspaceOptions { ttl_ms: Some(Some(5)), ..KeyspaceOptions::default() };
    for change in [
        with("locks", Mode::Strong, with_ttl),
        with("locks", Mode::Lww, locks.settings.into()),
        create("plain", Mode::Strong),
        KeyspaceChange::create("locks", Mode::Strong, Placement::Tag),
    ] {
        let result = catalog.apply(&change);
        assert!(matches!(result, Err(CatalogError::Exists { .. })), "{change:?}");
    }
}

#[test]
fn creating_a_keyspace_again_changes_none_of_its_settings() {
    let placement = Placement::Range(kvorum_ring::PartitionId(1));
    let create = |options| KeyspaceChange::create_with("db0", Mode::Strong, placement, options);
    let none = KeyspaceOptions::default();
    let cache = |bytes| CacheSettings { max_size_bytes: Some(bytes), ..CacheSettings::default() };
    let all = KeyspaceOptions {
        notifications: Some(5),
        split_bytes: Some(1 << 20),
        cache: cache(1 << 20),
        ..none
    };
    let (catalog, _) = initial().apply(&create(all)).unwrap();
    for same in [all, none] {
        assert_eq!(catalog.apply(&create(same)).unwrap().0, catalog);
    }
    for other in [
        KeyspaceOptions { notifications: Some(1), ..all },
        KeyspaceOptions { split_bytes: Some(2 << 20), ..all },
        KeyspaceOptions { cache: cache(2 << 20), ..all },
        KeyspaceOptions { pair_bytes: Some(Some(4096)), ..all },
    ] {
        let result = catalog.apply(&create(other));
        assert!(matches!(result, Err(CatalogError::Exists { .. })), "{other:?}");
    }
}

#[test]
fn a_keyspace_is_strong_until_it_is_dropped() {
    let (catalog, locks) = initial().apply(&create("locks", Mode::Strong)).unwrap();
    let truncate = KeyspaceChange::Truncate { names: vec!["locks".into()] };
    let catalog = catalog.apply(&truncate).unwrap().0;
    let storage_id = catalog.storage_id(locks.id).unwrap();
    assert!(storage_id != locks.id && catalog.is_strong(storage_id));
    assert!(catalog.is_strong(locks.id));
    let catalog = catalog.apply(&drop("locks")).unwrap().0;
    assert!(!catalog.is_strong(locks.id) && !catalog.has_strong());
}

#[test]
fn the_consistency_of_a_strong_keyspace_cannot_be_altered() {
    let (catalog, _) = initial().apply(&create("locks", Mode::Strong)).unwrap();
    let alter = |options| catalog.apply(&KeyspaceChange::Alter { name: "locks".into(), options });
    let none = KeyspaceOptions::default();
    assert!(alter(KeyspaceOptions { ttl_ms: Some(Some(5)), ..none }).is_ok());
    for options in [
        KeyspaceOptions { read: Some(Some(Level::One)), ..none },
        KeyspaceOptions { write: Some(Some(Level::All)), ..none },
        KeyspaceOptions { consistency: Some(Some(Consistency::Sloppy)), ..none },
    ] {
        assert_eq!(alter(options), Err(CatalogError::StrongSettings { name: "locks".into() }));
    }
}

#[test]
fn a_range_keyspace_has_used_only_the_partitions_that_it_has_claimed() {
    let [first, target] = [1, 2].map(PartitionId);
    let create = KeyspaceChange::create("db0", Mode::Strong, Placement::Range(first));
    let (unknown, keyspace) = initial().apply(&create).unwrap();
    let claim = KeyspaceChange::ClaimPartition { storage_id: keyspace.id, partition: target };
    assert!(unknown.may_have_used(keyspace.id, target));
    assert_eq!(unknown.apply(&claim).unwrap().0, unknown);

    let known = unknown.with_claims(keyspace.id, Some([first].into()));
    assert!(known.may_have_used(keyspace.id, first) && !known.may_have_used(keyspace.id, target));
    let (claimed, _) = known.apply(&claim).unwrap();
    let truncate = KeyspaceChange::Truncate { names: vec!["db0".into()] };
    assert!(claimed.apply(&truncate).unwrap().0.may_have_used(keyspace.id, target));
    assert!(known.recovered(10, Secret([1; 32])).may_have_used(keyspace.id, target));
}
