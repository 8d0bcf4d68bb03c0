//! The web example, driven by curl as its README shows.

use std::net::TcpStream;
use std::process::Command;

use tempfile::TempDir;

use crate::harness::{
    Cluster, DISCOVERY, Node, Process, assert_success, finish, free_port, missing, wait_for,
};
use crate::redis::harness::{Raw, require_tool, start};

/// Cargo runs tests in the directory of their package.
const APP: &str = "../examples/web/app.py";

/// The running application and its worker, and the cookies of one browser.
struct Site {
    address: String,
    cookies: TempDir,
    _processes: [Process; 2],
}

impl Site {
    fn require_tools() {
        require_tool("curl");
        let mut python = Command::new("python3");
        python.args(["-c", "import flask_limiter, flask_session, rq"]);
        let is_installed = python.output().is_ok_and(|output| output.status.success());
        if !is_installed {
            missing("the Python packages in examples/web/requirements.txt");
        }
    }

    fn start(cluster: &Cluster) -> Self {
        Self::require_tools();
        let port = free_port().to_string();
        let sentinels = Vec::from_iter(cluster.nodes.iter().map(Node::sentinel)).join(",");
        let flask = |arguments: &[&str]| {
            let mut command = Command::new("python3");
            // `-B` keeps compiled files out of the project.
            command.args(["-B", "-m", "flask", "--app", APP]).args(arguments);
            command.env("SENTINELS", &sentinels);
            Process::start("flask", command)
        };
        let processes = [flask(&["run", "--port", &port]), flask(&["worker"])];
        let address = format!("127.0.0.1:{port}");
        wait_for("the application listens", || TcpStream::connect(&address).ok());
        Self { address, cookies: tempfile::tempdir().unwrap(), _processes: processes }
    }

    /// Returns the body of the response. With a `form`, the request is a POST.
    fn request(&self, path: &str, form: Option<&str>) -> String {
        let mut curl = Command::new("curl");
        curl.args(["-sS", "--noproxy", "*", "-b", "cookies", "-c", "cookies"]);
        curl.args(form.into_iter().flat_map(|form| ["-d", form]));
        curl.arg(format!("http://{}{path}", self.address)).current_dir(self.cookies.path());
        let output = finish(curl);
        assert_success(&output, path);
        String::from_utf8(output.stdout).unwrap().trim_end().to_owned()
    }

    /// Requests a report, and waits until the worker has written it.
    fn run_job(&self, topic: &str) {
        assert_eq!(self.request("/report", Some(&format!("topic={topic}"))), "queued");
        let report = format!("a report on {topic} for ada");
        wait_for(&report, || (self.request("/report", None) == report).then_some(()));
    }

    fn log_in(&self, password: &str) -> String {
        self.request("/login", Some(&format!("user=ada&password={password}")))
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_login_a_rate_limit_and_a_worker_survive_killed_nodes() {
    let mut cluster = start(3, &DISCOVERY);
    let site = Site::start(&cluster);
    assert_eq!(site.request("/", None), "not logged in");
    assert_eq!(site.log_in("lovelace"), "logged in");
    // The session and the count are in the cluster, not in the application's memory.
    for keys in ["KEYS session:*", "KEYS LIMITS:*"] {
        assert_eq!(Raw::connect(&cluster.node("n1").redis).run(keys).items().len(), 1, "{keys}");
    }
    site.run_job("tea");

    // Every node dies once, so this hits the application's connections and the database's leader.
    for node in ["n1", "n2", "n3"] {
        cluster.node_mut(node).kill();
        assert_eq!(site.request("/", None), "hello, ada", "without {node}");
        assert_eq!(site.log_in("guess"), "wrong user or password", "without {node}");
        site.run_job(node);
        cluster.node_mut(node).restart();
        cluster.wait_until_up(3);
    }

    assert_eq!(site.log_in("guess"), "wrong user or password");
    assert_eq!(site.log_in("lovelace"), "too many attempts; try again later");
    assert_eq!(site.request("/", None), "hello, ada");
    assert_eq!(site.request("/logout", Some("")), "logged out");
    assert_eq!(site.request("/", None), "not logged in");
}
