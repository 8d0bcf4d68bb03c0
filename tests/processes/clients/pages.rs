//! Runs the programs on the manual's page for each language. Where a comment has `-> TEXT`, the
//! program must print that, with anything in place of `...`.

use std::fs;
use std::process::Command;

use super::python::package::python;
use super::{SMALL, Secured, succeed, user_command};
use crate::harness::{Cluster, Process, free_port, wait_for};

const PAGES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/applications");

/// All blocks of a page in one language, with the addresses of this cluster.
fn program(page: &str, language: &str, cluster: &Cluster) -> String {
    program_in(&fs::read_to_string(format!("{PAGES}/{page}.md")).unwrap(), language, cluster)
}

fn program_in(text: &str, language: &str, cluster: &Cluster) -> String {
    let blocks = text.split("```").filter_map(|block| block.strip_prefix(&format!("{language}\n")));
    let mut program: String = blocks.collect();
    for (port, node) in [7400, 7410, 7420].into_iter().zip(cluster.nodes.iter().cycle()) {
        program = program.replace(&format!("127.0.0.1:{port}"), &node.client);
    }
    program
}

fn check(mut interpreter: Command, file: &str, program: &str) {
    fs::write(interpreter.get_current_dir().unwrap().join(file), program).unwrap();
    interpreter.arg(file);
    let printed = succeed(interpreter);
    let expected: Vec<_> = program.lines().filter_map(|line| line.split(" -> ").nth(1)).collect();
    assert_eq!(printed.lines().count(), expected.len(), "{printed}");
    for (line, pattern) in printed.lines().zip(expected) {
        assert!(matches(line, pattern), "`{line}` instead of `{pattern}`");
    }
}

fn matches(text: &str, pattern: &str) -> bool {
    let Some((start, rest)) = pattern.split_once("...") else { return text == pattern };
    text.starts_with(start) && (start.len()..=text.len()).any(|at| matches(&text[at..], rest))
}

/// Runs the page for `curl` against a URL. Each expected output becomes one line.
fn check_curl(shell: Command, url: &str, cluster: &Cluster) {
    check(shell, "page.sh", &curl_script(url, cluster));
}

fn curl_script(url: &str, cluster: &Cluster) -> String {
    let mut script = String::from("set -eo pipefail; exec 3>&1 >&2\n");
    let direct = format!("http://{}", cluster.nodes[0].client);
    for line in program("http", "sh", cluster).replace(&direct, url).lines() {
        script += &match line.split_once(" # ") {
            Some((command, comment)) => format!("{command} | paste -s >&3 # {comment}\n"),
            None => format!("{line}\n"),
        };
    }
    script
}

/// A cluster with the keyspaces of a page, whose first node is dead, so that a program must fail
/// over.
fn cluster_for(page: &str) -> Cluster {
    let mut cluster = Cluster::start(3, &SMALL);
    let mut shell = user_command("sh", &cluster);
    shell.args(["-ec", &program(page, "sh", &cluster)]);
    succeed(shell);
    cluster.node_mut("n1").stop();
    cluster
}

/// With TLS, `curl` chooses HTTP/2.
#[test]
#[ignore = "cargo xtask ci runs it"]
fn curl_works_in_a_secured_cluster() {
    let secured = Secured::start();
    let token = secured.admin("user create app --admin");
    let Secured { cluster, secrets } = &secured;
    let settings = format!("cacert {}\noauth2-bearer {token}\n", secrets.ca);
    fs::write(cluster.path(".curlrc"), settings).unwrap();
    let mut shell = user_command("bash", cluster);
    shell.env("CURL_HOME", cluster.path(""));
    shell.env("KVORUM_TLS_CA", &secrets.ca).env("KVORUM_TOKEN", token);
    check_curl(shell, &format!("https://{}", cluster.nodes[0].client), cluster);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn curl_works_in_an_open_cluster() {
    let cluster = Cluster::start(1, &SMALL);
    let url = format!("http://{}", cluster.nodes[0].client);
    check_curl(user_command("bash", &cluster), &url, &cluster);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_python_programs_work() {
    let cluster = cluster_for("python");
    check(python(&cluster), "page.py", &program("python", "python", &cluster));
}

mod acceptance {
    use std::iter;
    use std::net::TcpStream;
    use std::path::Path;

    use super::*;
    use crate::clients::faults::during_each_fault;

    /// Starts the manual's nginx, and returns its address.
    fn start_nginx(cluster: &Cluster) -> (Process, String) {
        let address = format!("127.0.0.1:{}", free_port());
        let site = program("http", "nginx", cluster).replace("127.0.0.1:8080", &address);
        let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
            .map(|name| format!("{name}_temp_path temporary;"))
            .concat();
        let settings = format!(
            "daemon off; master_process off; pid nginx.pid; events {{}}
             http {{ access_log off; {temporary} {site} }}"
        );
        fs::write(cluster.path("nginx.conf"), settings).unwrap();
        let mut nginx = user_command("nginx", cluster);
        nginx.args(["-e", "stderr", "-c", "nginx.conf", "-p"]).arg(cluster.path(""));
        let nginx = Process::start("nginx", nginx);
        wait_for("nginx to listen", || TcpStream::connect(&address).ok());
        (nginx, address)
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn the_programs_work_through_nginx_while_each_node_is_restarted_killed_and_frozen() {
        let mut cluster = Cluster::start(3, &SMALL);
        let (_nginx, address) = start_nginx(&cluster);
        during_each_fault(&mut cluster, |cluster, number| {
            // Each run starts with keyspaces of its own, and knows only the proxy.
            let adapt = |mut text: String| {
                for keyspace in ["trolleys", "ledger", "scores", "seats"] {
                    text = text.replace(keyspace, &format!("{keyspace}{number}"));
                }
                cluster.nodes.iter().fold(text, |text, node| text.replace(&node.client, &address))
            };
            // `kvctl` creates them through the node after the faulty one.
            let healthy = &cluster.nodes[number % cluster.nodes.len()].client;
            let mut shell = user_command("sh", cluster);
            shell.env("KVORUM_ENDPOINT", healthy);
            let setup = program("javascript", "sh", cluster) + &program("go", "sh", cluster);
            shell.args(["-ec", &adapt(setup)]);
            succeed(shell);
            let js = adapt(program("javascript", "js", cluster));
            check(user_command("node", cluster), "kvorum.mjs", &js);
            let mut go = user_command("go", cluster);
            go.arg("run").env("CGO_ENABLED", "0");
            check(go, "main.go", &adapt(program("go", "go", cluster)));
            let curl = adapt(curl_script(&format!("http://{address}"), cluster));
            let mut bash = user_command("bash", cluster);
            bash.env("KVORUM_ENDPOINT", healthy);
            check(bash, "page.sh", &curl);
        });
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn the_python_programs_of_the_last_release_work() {
        let released = |path: &str| {
            let mut git = Command::new("git");
            git.current_dir(PAGES).args(["show", &format!("5cb9c4fd:{path}")]);
            succeed(git)
        };
        let cluster = Cluster::start(3, &SMALL);
        let page = released("docs/applications/python.md");
        let mut shell = user_command("sh", &cluster);
        shell.args(["-ec", &program_in(&page, "sh", &cluster)]);
        succeed(shell);
        check(python(&cluster), "page.py", &program_in(&page, "python", &cluster));
        let readme = program_in(&released("clients/python/README.md"), "python", &cluster);
        let mut run = python(&cluster);
        run.args(["-c", &readme]);
        assert_eq!(succeed(run), "b'hello'\n");

        // The example generates its own stubs, which must coexist with the package.
        let mut protoc = python(&cluster);
        protoc.args(["-m", "grpc_tools.protoc", "--python_out=.", "--grpc_python_out=."]);
        let protos = Path::new(PAGES).join("../../crates/wire/proto").canonicalize().unwrap();
        protoc.arg("-I").arg(protos).args(["kvorum/v1/kv.proto", "kvorum/v1/admin.proto"]);
        protoc.args(["kvorum/v1/monitor.proto", "kvorum/v1/security.proto"]);
        succeed(protoc);
        fs::write(cluster.path("example.py"), released("examples/python/example.py")).unwrap();
        let mut example = python(&cluster);
        example.arg("example.py").env("KVORUM_ENDPOINT", &cluster.nodes[0].client);
        assert!(succeed(example).ends_with("watch: [('ada', 20), ('bob', 180)]\n"));
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn curl_works_through_nginx() {
        let cluster = Cluster::start(3, &[]);
        let (_nginx, address) = start_nginx(&cluster);
        check_curl(user_command("bash", &cluster), &format!("http://{address}"), &cluster);

        // A watch that does not end must get through nginx's buffers too.
        let mut curl = user_command("curl", &cluster);
        curl.args(["-sN", &format!("http://{address}/v1/watch/ledger")]);
        let watch = Process::start("curl", curl);
        watch.line("data: ");
        cluster.run("n1", &["-k", "ledger", "put", "live", "1"]);
        assert!(iter::repeat_with(|| watch.line("data: ")).take(30).any(|it| it.contains("live")));
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn the_javascript_program_works() {
        let cluster = cluster_for("javascript");
        check(user_command("node", &cluster), "kvorum.mjs", &program("javascript", "js", &cluster));
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn the_go_program_works() {
        let cluster = cluster_for("go");
        let mut go = user_command("go", &cluster);
        go.arg("run").env("CGO_ENABLED", "0");
        check(go, "main.go", &program("go", "go", &cluster));
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn the_java_program_works() {
        let cluster = cluster_for("clients");
        let crates = concat!(env!("CARGO_MANIFEST_DIR"), "/../crates");
        std::os::unix::fs::symlink(crates, cluster.path("crates")).unwrap();
        fs::write(cluster.path("Hello.java"), program("clients", "java", &cluster)).unwrap();
        let mut shell = user_command("bash", &cluster);
        shell.args(["-ec", &program("clients", "bash", &cluster)]);
        assert_eq!(succeed(shell), "hello\n");
    }
}
