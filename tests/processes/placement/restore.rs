//! Backups restore across placements and partition counts.

use super::{PLACEMENTS, assert_intact, create, import, placement_of, run};
use crate::harness::Cluster;

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_new_keyspace_takes_the_placement_of_the_backup_and_an_existing_one_keeps_its_own() {
    let start = |count: &str| Cluster::start(1, &["--partitions", count, "--replication", "1"]);
    let source = start("8");
    for placement in PLACEMENTS {
        create(&source, placement, placement);
    }
    let location = source.path("backups").display().to_string();
    run(&source, &format!("backup create {location}"));
    for count in ["2", "32"] {
        let target = start(count);
        run(&target, &format!("restore {location}"));
        for into in PLACEMENTS {
            assert_intact(&target, into);
            for from in PLACEMENTS {
                import(&target, into, "{u1}/1\tchanged\n{u2}/x\tadded\nuntagged\tadded\n");
                run(&target, &format!("-k {into} del {{u3}}/3"));
                run(
                    &target,
                    &format!("restore {location} -k {from} --into {into} --replace --yes"),
                );
                assert_intact(&target, into);
            }
            assert_eq!(placement_of(&target, into), into);
        }
    }
}
