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
    use std::fs;

    use super::*;
    use crate::clients::faults::during_each_fault;
    use crate::harness::Network;

    /// A Python that can import the test's scripts, and the manual's cart as the module `cart`.
    fn with_cart(mut python: Command, cluster: &Cluster) -> Command {
        let page = fs::read_to_string(format!("{PROJECT}/docs/applications/python.md")).unwrap();
        let block = page.split("```").find(|block| block.contains("class Device")).unwrap();
        fs::write(cluster.path("cart.py"), block.strip_prefix("python\n").unwrap()).unwrap();
        let package = Path::new(PROJECT).join("clients/python/src");
        let path = std::env::join_paths([package, SCRIPTS.into(), cluster.path("")]).unwrap();
        python.env("PYTHONPATH", path).env("PYTHONDONTWRITEBYTECODE", "1");
        python
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn the_manuals_cart_keeps_the_removals_of_both_sides_of_a_partition() {
        let network = Network::new();
        let cluster = Cluster::behind(&network, 3, &SMALL);
        cluster.run("n1", &["keyspace", "create", "carts", "--mode=causal", "-r=one", "-w=one"]);
        let step = |name: &str| {
            let mut script = with_cart(python(&cluster), &cluster);
            script.args(["-m", "partitioned_cart", name]);
            succeed(script);
        };
        step("before");
        network.cut(&["n1"], &["n2", "n3"]);
        step("during");
        network.heal();
        cluster.wait_until_up(3);
        step("after");
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_shop_under_gunicorn_and_uvicorn_is_exact_through_restarts_kills_and_freezes() {
        let mut cluster = Cluster::start(3, &SMALL);
        let mut install = user_command("sh", &cluster);
        let script = "python3 -m venv venv
            venv/bin/pip install flask 'gunicorn[gevent]' uvicorn $0";
        install.args(["-c", script, &format!("{PROJECT}/clients/python")]);
        succeed(install);
        cluster.run("n1", &["keyspace", "create", "carts", "--mode=causal"]);
        cluster.run("n1", &["keyspace", "create", "bank", "--mode=strong", "--placement=single"]);

        let (draft, phase) = (cluster.path("draft"), cluster.path("phase"));
        let begin = |name: &str| {
            fs::write(&draft, name).unwrap();
            fs::rename(&draft, &phase).unwrap();
        };
        begin("0");
        let mut load = with_cart(user_command(cluster.path("venv/bin/python"), &cluster), &cluster);
        load.args(["-m", "shop_load"]);
        let mut load = Process::start("shop_load.py", load);
        load.line("phase 0 done");
        during_each_fault(&mut cluster, |_, number| {
            begin(&number.to_string());
            load.line(&format!("phase {number} done"));
        });
        begin("end");
        assert!(load.wait().success());
    }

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
