//! Flushes of different databases through different nodes.

mod long {
    use crate::redis::harness::{Raw, Value, start};

    #[test]
    #[ignore = "cargo xtask ci runs it"]
    fn sixteen_workers_create_and_flush_their_own_databases() {
        let cluster = start(3, &[]);
        std::thread::scope(|scope| {
            for (database, node) in (0..16).zip(cluster.nodes.iter().cycle()) {
                let mut client = Raw::connect(&node.redis);
                scope.spawn(move || {
                    assert_eq!(client.run(&format!("SELECT {database}")), Value::ok());
                    for _ in 0..20 {
                        assert_eq!(client.run("FLUSHDB"), Value::ok());
                        assert_eq!(client.run("INCR runs"), Value::Integer(1));
                    }
                });
            }
        });
    }
}
