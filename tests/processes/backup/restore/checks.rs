//! Checks of a restore's plan. The backup has `default` and the strong `db0`, and both have been
//! restored into the target.

use serde_json::json;

use super::{describe, run};
use crate::backup::harness::{Place, json_of, stderr};
use crate::harness::{Cluster, finish};

pub(super) fn assert_corruption_is_refused(place: &Place, target: &Cluster) {
    // The largest pack holds values, which the plan for a new keyspace does not read.
    let (name, _) = place.objects("packs").into_iter().max_by_key(|(_, size)| *size).unwrap();
    let intact = place.read(&name);
    place.write(&name, &vec![0; intact.len()]);
    let restore = |into| {
        let output = place.run(Some(target), "restore", &["-k", "pages", "--into", into]);
        let message = stderr(&output);
        assert!(!output.status.success() && message.contains("is corrupt"), "{message}");
        assert!(!message.contains("continue"), "{message}");
        (message.contains("incomplete"), describe(target, into).is_some())
    };
    assert_eq!(restore("unnoticed"), (true, true));
    assert!(!place.run(None, "backup verify", &[]).status.success());
    assert_eq!(restore("noted"), (false, false));
    place.write(&name, &intact);
    place.restore(target, &["-k", "pages", "--into", "repaired"]);
}

pub(super) fn assert_rights_are_checked(place: &Place, target: &Cluster) {
    let restore = |token: &str, flags: &str| {
        let mut command = place.command(Some(target), "restore", &Vec::from_iter(flags.split(' ')));
        command.env("KVORUM_TOKEN", token.trim());
        finish(command)
    };
    let writer = run(target, "user create writer --write d* --manage other");
    run(target, "keyspace alter default --ttl 1h");
    for (flags, refusal) in [
        ("-k default --into other", "write to keyspace `other`"),
        ("-k default --into d2", "create keyspace `d2`"),
        ("-k default --replace", "alter keyspace `default`"),
        ("-k db0", "raise the versions of keyspace `db0`"),
    ] {
        let output = restore(&writer, &format!("{flags} --dry-run"));
        assert!(output.status.code() == Some(4) && stderr(&output).contains(refusal), "{output:?}");
    }
    json_of(&restore(&writer, "-k default --missing"));

    // This user sees no keyspace yet.
    let owner = run(target, "user create owner --write new --manage new");
    assert_eq!(json_of(&restore(&owner, "-k db0 --into new"))["warnings"], json!([]));
}
