//! The package `kvorum`: its own tests, and those that need a secured cluster or dying nodes.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::PROJECT;
use crate::clients::{SMALL, Secured, succeed, user_command};
use crate::harness::{Cluster, Process};

const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/processes/clients/python");

/// A Python that imports the package from its sources.
pub(crate) fn python(cluster: &Cluster) -> Command {
    let mut python = user_command("python3", cluster);
    python.env("PYTHONPATH", Path::new(PROJECT).join("clients/python/src"));
    python
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn its_own_tests_pass() {
    let cluster = Cluster::start(3, &SMALL);
    let mut path = vec![Path::new(PROJECT).join("clients/python/src")];
    // CI installs the lowest declared versions of the dependencies there.
    path.extend(std::env::var_os("KVORUM_TEST_PYTHON_LOWEST").map(PathBuf::from));
    for subject in ["calls", "cart", "faults", "package", "servers"] {
        let file = format!("test_{subject}.py");
        let mut pytest = python(&cluster);
        pytest.env("PYTHONPATH", std::env::join_paths(&path).unwrap());
        pytest.args(["-m", "pytest", "--quiet", "--tb=short", "-p", "no:cacheprovider"]);
        pytest.arg(Path::new(PROJECT).join("clients/python/tests").join(file));
        succeed(pytest);
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn it_logs_in_with_a_token_or_a_certificate_and_waits_for_a_rate_limit() {
    let secured = Secured::start();
    let token = secured.admin("user create app --write default");
    secured.admin("user limit app --requests 20");
    let (cert, key) = secured.secrets.client_certificate("app");
    let mut script = python(&secured.cluster);
    script.arg(Path::new(SCRIPTS).join("secured.py"));
    script.args([&secured.secrets.ca, &token, &cert, &key]);
    succeed(script);
}

mod acceptance {
    use super::*;

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn from_a_wheel_it_counts_exactly_while_each_node_is_killed() {
        let cluster = Cluster::start(3, &[]);
        let mut build = user_command("python3", &cluster);
        build
            .args(["-m", "pip", "wheel", "--no-deps"])
            .arg(Path::new(PROJECT).join("clients/python"));
        succeed(build);
        count_through_kills(cluster, "./kvorum-*.whl", "key");
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn from_a_git_url_it_counts_exactly_while_each_node_is_killed() {
        let url = "\"git+file://$PROJECT#subdirectory=clients/python\"";
        count_through_kills(Cluster::start(3, &[]), url, "single");
    }

    /// `source` is the argument of `pip install`, in a shell.
    fn count_through_kills(mut cluster: Cluster, source: &str, placement: &str) {
        let mut install = user_command("sh", &cluster);
        install.env("PROJECT", Path::new(PROJECT).canonicalize().unwrap());
        install.args(["-c", &format!("python3 -m venv venv && venv/bin/pip install {source}")]);
        succeed(install);
        cluster.run(
            "n1",
            &["keyspace", "create", "counts", "--mode=strong", "--placement", placement],
        );

        let restarts = cluster.path("restarts");
        std::fs::write(&restarts, "").unwrap();
        let mut script = user_command(cluster.path("venv/bin/python"), &cluster);
        script.arg(Path::new(SCRIPTS).join("count.py")).arg("counts").arg(&restarts);
        let mut counter = Process::start("count.py", script);
        for index in 0..3 {
            counter.line(&format!("counted {}", 1000 + 3000 * index));
            cluster.nodes[index].kill();
            counter.line(&format!("counted {}", 2000 + 3000 * index));
            cluster.nodes[index].restart();
            cluster.wait_until_up(3);
            std::fs::write(&restarts, ".".repeat(index + 1)).unwrap();
        }
        assert!(counter.wait().success());
        assert_eq!(cluster.run("n1", &["-k", "counts", "get", "count"]), "10000\n");
    }
}
