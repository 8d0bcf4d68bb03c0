//! `WATCH` of a key that is absent before and after the changes of another client.

use super::connect;
use crate::placement::run;
use crate::redis::harness::{Raw, Value, start};

const SCRIPT: &str = "redis.call('set',KEYS[2],1);redis.call('del',KEYS[2])";

fn commits(watcher: &mut Raw, change: impl FnOnce()) -> bool {
    assert_eq!(watcher.run("WATCH lock"), Value::ok());
    change();
    let reply = watcher.pipeline(&["MULTI", "INCR counter", "EXEC"]).remove(2);
    assert!(matches!(reply, Value::Array(_) | Value::NullArray), "{reply:?}");
    !reply.is_null()
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_watch_notices_a_key_that_was_created_and_deleted() {
    let cluster = start(1, &[]);
    // In db1, `lock` has another journal than `a` and `counter`.
    run(&cluster, "keyspace create db1 --mode strong --placement range --split-at k");
    let script = format!("EVAL {SCRIPT} 2 a lock");
    // So many writes are prepared on a worker.
    let large = format!("for i = 1, 2000 do redis.call('set', i, 1) end {SCRIPT}");
    let large = ["EVAL", &large, "2", "a", "lock"];
    for database in [0, 1] {
        let [mut watcher, mut other] = [(); 2].map(|()| connect(cluster.node("n1"), database));
        for harmless in ["PING", "DEL lock", "SET a 1", "DEL a lock"] {
            assert!(commits(&mut watcher, || drop(other.run(harmless))), "{harmless}");
        }
        for change in [
            &["SET lock 1", "DEL lock"][..],
            &["MULTI", "SET lock 1", "DEL lock", "EXEC"],
            &["MULTI", "SET a 1", "RPUSH lock 1", "LPOP lock", "EXEC"],
            &[&script],
            &["SET lock 1", "FLUSHDB"],
        ] {
            let commits = commits(&mut watcher, || drop(other.pipeline(change)));
            assert!(!commits, "db{database}: {change:?}");
        }
        assert!(!commits(&mut watcher, || assert!(other.call(&large).is_null())), "db{database}");
        assert!(commits(&mut watcher, || {}), "db{database}");
    }

    let [mut watcher, mut other] = [(); 2].map(|()| connect(cluster.node("n1"), 2));
    let commits = commits(&mut watcher, || drop(other.pipeline(&["SET lock 1", "FLUSHDB"])));
    assert!(!commits, "the database did not exist at the time of WATCH");
}
