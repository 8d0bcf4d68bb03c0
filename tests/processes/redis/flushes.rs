//! Flushes beside other flushes, and beside writes.

mod long {
    use crate::redis::harness::{Raw, Value, start};

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn no_write_fails_because_its_database_is_flushed() {
        let cluster = start(3, &[]);
        let mut flusher = Raw::connect(&cluster.node("n1").redis);
        assert_eq!(flusher.run("SET created 1"), Value::ok());
        let flushes = std::thread::spawn(move || {
            for _ in 0..10 {
                assert_eq!(flusher.run("FLUSHDB"), Value::ok());
                assert_eq!(flusher.run("INCR runs"), Value::Integer(1));
            }
        });
        std::thread::scope(|scope| {
            for node in &cluster.nodes {
                let mut client = Raw::connect(&node.redis);
                let flushes = &flushes;
                scope.spawn(move || {
                    while !flushes.is_finished() {
                        assert_eq!(client.run("SET key value"), Value::ok());
                    }
                });
            }
        });
        flushes.join().unwrap();
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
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
