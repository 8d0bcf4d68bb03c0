//! `kvctl autoscale` beside a cluster of `kvnode dev`.

/// Tests that take long: `cargo test` leaves them out, and `cargo xtask ci` runs them.
mod long {
    use crate::harness::{Process, assert_success, binaries, binary, kvctl};

    #[test]
    #[ignore = "cargo xtask ci runs it"]
    fn a_busy_cluster_gets_a_node_and_an_idle_one_gives_it_back() {
        let directory = tempfile::tempdir().unwrap();
        let start = |program: &str, words: &str, more: &[&str]| {
            let mut command = binary(program);
            command.current_dir(directory.path()).args(words.split(' ')).args(more);
            Process::start(program, command)
        };
        let dev = start("kvnode", "dev --base-port 0 --partitions 16", &[]);
        let line = dev.line("  n1 ");
        let n1 = line.split_whitespace().skip_while(|word| *word != "client").nth(1).unwrap();
        dev.line("cluster ready");
        assert_success(&kvctl(n1, &["put", "key", "value"], b""), "put");

        let add = format!("'{}' dev --add", binaries().join("kvnode").display());
        let autoscale = start(
            "kvctl",
            "autoscale --min 3 --max 4 --operations 50 --queue 1m --lasting 1s --pause 1s",
            &["-e", n1, "--disk", "100", "--add", &add, "--remove", "echo stop $KVORUM_NODE"],
        );
        let load = "run --workload put --records 100 --value-size 100 --clients 8 --rate 200";
        let load = start("kvbench", load, &["-e", n1, "--duration", "5m"]);
        assert!(autoscale.line("add a node").contains("operations a second"));
        drop(load);
        autoscale.line("take n4 away: 3 nodes could do what 4 do");
        autoscale.line("stop n4");
        assert_eq!(kvctl(n1, &["get", "key", "-r", "all"], b"").stdout, b"value\n");
        assert_eq!(dev.interrupt(), Some(0));
    }
}
