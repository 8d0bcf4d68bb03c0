use super::*;

fn level(name: &str) -> Option<Level> {
    name.parse().ok()
}

#[test]
fn levels_and_minimums_are_lowered_only_as_far_as_the_replicas_require() {
    let cases: [(_, &[u32], _); 8] = [
        (("three", 3), &[3], ("three", 3)),
        (("three", 3), &[2], ("all", 2)),
        (("two", 1), &[1], ("all", 1)),
        (("default", 2), &[3], ("default", 2)),
        (("default", 2), &[1], ("default", 1)),
        (("quorum", 3), &[3, 2], ("quorum", 3)),
        (("default", 3), &[3, 3], ("default", 2)),
        (("each_quorum", 4), &[3], ("each_quorum", 2)),
    ];
    let settings = |(name, minimum)| Settings {
        read: level(name),
        min_read: minimum,
        write: level(name),
        min_write: minimum,
        ..Settings::default()
    };
    for (backup, replicas, fitted) in cases {
        assert_eq!(settings(backup).fitted(replicas), settings(fitted), "{backup:?} {replicas:?}");
    }
}

#[test]
fn requests_use_a_quorum_unless_the_keyspace_asks_for_more() {
    for name in ["default", "one", "two", "local_quorum"] {
        assert_eq!(at_least_quorum(level(name), &[3]), Level::Quorum);
        assert_eq!(at_least_quorum(level(name), &[3, 3]), Level::Quorum);
    }
    assert_eq!(at_least_quorum(level("all"), &[3]), Level::All);
    assert_eq!(at_least_quorum(level("each_quorum"), &[3, 2]), Level::EachQuorum);
}

#[test]
fn differences_name_the_setting_and_both_values() {
    let current = Settings { max_pair_bytes: Some(10 << 10), ..Settings::default() };
    let ttl = Some(Duration::from_secs(1800));
    let backup = Settings { ttl, max_pair_bytes: Some(1 << 20), ..current.clone() };
    let found = current.differences(&backup);
    let found: Vec<_> = found.iter().map(|it| (it.name, &*it.current, &*it.backup)).collect();
    assert_eq!(found, [("ttl", "none", "30m"), ("max-pair", "10KiB", "1MiB")]);
    assert!(current.alteration(&current).is_empty() && !backup.alteration(&current).is_empty());
}

#[test]
fn the_size_limit_is_the_backups_unless_the_pairs_need_more() {
    let existing = Settings { max_pair_bytes: Some(50_000), ..Settings::default() };
    assert_eq!(size_limit(Some(4096), Some(&existing), 4096), Some(4096));
    assert_eq!(size_limit(Some(4096), Some(&existing), 4097), Some(50_000));
    assert_eq!(size_limit(Some(4096), None, 4097), Some(5120));
    assert_eq!(size_limit(None, None, 4097), Some(DEFAULT_PAIR_BYTES));
    assert_eq!(size_limit(None, Some(&existing), 10), Some(50_000));
}

#[test]
fn notifications_are_restored_only_if_both_sides_have_the_setting() {
    let with = |flags: &str| Settings { notifications: Some(flags.into()), ..Settings::default() };
    let unknown = Settings::default();
    assert_eq!(notifications(&with("xE"), None).as_deref(), Some("xE"));
    assert_eq!(notifications(&with(""), Some(&with("AK"))).as_deref(), Some(""));
    assert_eq!(notifications(&unknown, Some(&with("AK"))).as_deref(), Some("AK"));
    assert_eq!(notifications(&with("xE"), Some(&unknown)), None);
}
