//! Tests of the checks that keep restored data in its data centres.

use super::*;

fn own(text: &str) -> OwnReplication {
    OwnReplication { factors: text.parse().unwrap(), is_forced: false }
}

fn centres() -> Centres {
    [("paris".to_owned(), 3), ("rome".to_owned(), 2)].into()
}

#[test]
fn a_new_keyspace_needs_its_centres_and_their_nodes() {
    let check = |text, is_strong| own(text).check_new("users", is_strong, &centres());
    assert_eq!(check("paris=3", true).unwrap(), [3]);
    assert_eq!(check("2", true).unwrap(), [2, 2]);
    assert_eq!(check("rome=1", false).unwrap(), [1]);
    for (text, words) in [
        ("oslo=3", "data centre oslo, and the cluster has only paris, rome"),
        ("3", "3 nodes in data centre rome, which has 2"),
        ("rome=2", "--accept-loss"),
    ] {
        let message = check(text, true).unwrap_err().to_string();
        assert!(message.contains(words), "{message}");
    }
}

#[test]
fn an_existing_keyspace_must_store_nothing_in_other_centres() {
    let check = |mode: &str, replication: &str, pool| {
        let mut target = Keyspace::default();
        target.mode = mode.into();
        target.replication = replication.into();
        target.pool = pool;
        own("paris=3").check_existing(&target, &centres())
    };
    assert_eq!(check("lww", "paris=3", 1).unwrap(), None);
    assert!(check("lww", "paris=2", 1).unwrap().is_some());
    assert!(check("strong", "paris=3", 0).unwrap().is_some());
    for refused in [check("lww", "paris=3", 0), check("strong", "2", 1)] {
        assert!(
            matches!(refused, Err(RestoreError::OtherCentre { centre, .. }) if centre == "rome")
        );
    }
}
