//! Tests of catalog changes and validation.

use super::*;

fn initial() -> Catalog {
    Catalog::found(Secret([7; 32]))
}

fn create(name: &str, mode: Mode) -> CatalogChange {
    CatalogChange::Create { name: name.into(), mode, settings: Settings::default() }
}

fn drop(name: &str) -> CatalogChange {
    CatalogChange::Drop { name: name.into() }
}

#[test]
fn a_name_that_is_dropped_and_created_again_gets_another_id() {
    let (catalog, first) = initial().changed(&create("carts", Mode::Causal)).unwrap();
    assert_eq!((catalog.version(), first.id, first.mode), (2, KeyspaceId(2), Mode::Causal));
    let (catalog, gone) = catalog.changed(&drop("carts")).unwrap();
    assert_eq!(
        (catalog.by_id(gone.id), catalog.by_name("carts"), catalog.next_id()),
        (None, None, 3)
    );
    let (catalog, second) = catalog.changed(&create("carts", Mode::Lww)).unwrap();
    assert_eq!((second.id, second.mode), (KeyspaceId(3), Mode::Lww));
    assert_eq!(catalog.by_name("carts"), catalog.by_id(KeyspaceId(3)));
}

#[test]
fn creating_an_existing_keyspace_is_a_no_op_or_a_conflict() {
    let (catalog, first) = initial().changed(&create("carts", Mode::Causal)).unwrap();
    assert_eq!(catalog.changed(&create("carts", Mode::Causal)).unwrap(), (catalog.clone(), first));
    let exists = CatalogError::Exists { name: "carts".to_owned() };
    assert_eq!(catalog.changed(&create("carts", Mode::Lww)), Err(exists));
}

#[test]
fn an_alteration_changes_only_the_given_settings() {
    let (catalog, before) = initial().changed(&create("carts", Mode::Causal)).unwrap();
    let alter = |alteration| CatalogChange::Alter { name: "carts".into(), alteration };
    let alteration =
        Alteration { ttl_ms: Some(Some(5)), min_write: Some(2), ..Alteration::default() };
    let (catalog, after) = catalog.changed(&alter(alteration)).unwrap();
    let settings = Settings { ttl_ms: Some(5), min_write: 2, ..before.settings };
    assert_eq!(after, Keyspace { settings, ..before });
    assert_eq!(catalog.changed(&alter(alteration)).unwrap().0.version(), catalog.version());
    let none = Alteration { ttl_ms: Some(None), ..Alteration::default() };
    assert_eq!(catalog.changed(&alter(none)).unwrap().1.settings.ttl_ms, None);
    let zero = Alteration { ttl_ms: Some(Some(0)), ..Alteration::default() };
    assert_eq!(catalog.changed(&alter(zero)), Err(CatalogError::NoLifetime));
}

#[test]
fn lookup_by_name_survives_creates_and_drops() {
    let mut catalog = initial();
    for n in 0..MAX_KEYSPACES as u64 - 1 {
        // Not in name order.
        catalog = catalog.changed(&create(&format!("k{}", n * 7919 % 999), Mode::Lww)).unwrap().0;
    }
    assert_eq!(catalog.changed(&create("one-more", Mode::Lww)), Err(CatalogError::TooMany));
    for n in (0..500).step_by(3) {
        catalog = catalog.changed(&drop(&format!("k{n}"))).unwrap().0;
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
            matches!(
                initial().changed(&create(name, Mode::Lww)),
                Err(CatalogError::BadName { .. })
            ),
            "{name}"
        );
    }
    assert_eq!(initial().changed(&drop("default")), Err(CatalogError::Permanent));
    assert!(matches!(initial().changed(&drop("carts")), Err(CatalogError::Missing { .. })));
    assert!(matches!("strong".parse::<Mode>(), Err(CatalogError::UnknownMode { .. })));
}

#[test]
fn inconsistent_parts_are_rejected() {
    let (catalog, carts) = initial().changed(&create("carts", Mode::Causal)).unwrap();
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
    let set = KeyspaceChange::SetNotifications { name: "db0".into(), bits: 5 };
    let converted = |catalog: &Catalog, placement| {
        let started = catalog.convert("db0", placement).unwrap().0;
        std::iter::successors(Some(started), Catalog::with_next_phase).last().unwrap()
    };
    let (catalog, keyspace) = initial().create_strong(&"db0".into(), None, None).unwrap();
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
    let (catalog, first) = initial().create_strong(&"db0".into(), None, None).unwrap();
    let (catalog, second) = catalog.create_strong(&"db1".into(), None, None).unwrap();
    let ended = catalog
        .with_pending_truncation(first.id, Some(2))
        .with_pending_truncation(second.id, Some(3))
        .with_truncations_ended(2, 70);
    assert_eq!(ended.pending_truncation(first.id), None);
    assert_eq!(ended.version_floor(first.id), 70);
    // The reports may not cover the last writes to this one.
    assert_eq!(ended.pending_truncation(second.id), Some(3));
    assert_eq!(ended.version_floor(second.id), 0);
}
