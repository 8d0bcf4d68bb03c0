//! Stock clients that speak memcached's binary protocol, with their default settings.

use std::process::Command;

use super::{LIBRARIES, SCRIPTS};
use crate::cache::{Text, start};
use crate::harness::{Secrets, assert_success, finish, wait_for};
use crate::redis::harness::words;

/// The major versions whose default is the binary protocol.
const DALLI_VERSIONS: [&str; 2] = ["3", "4"];
const SPYMEMCACHED_VERSION: &str = "2.12.3";

/// A program that finds the installed libraries.
fn program(line: &str) -> Command {
    let words = words(line);
    let mut command = Command::new(words[0]);
    command
        .args(&words[1..])
        .current_dir(format!("{SCRIPTS}/binary"))
        .env("PYTHONPATH", LIBRARIES)
        .env("NODE_PATH", format!("{LIBRARIES}/node_modules"))
        .env("CLASSPATH", format!("{LIBRARIES}/spymemcached-{SPYMEMCACHED_VERSION}.jar"));
    command
}

fn with_dalli(version: &str, line: &str) -> Command {
    let mut command = program(line);
    command.env("GEM_HOME", format!("{LIBRARIES}/dalli-{version}"));
    command
}

fn run(command: Command) {
    let name = format!("{:?} {:?}", command.get_program(), command.get_args().next());
    assert_success(&finish(command), name);
}

fn install_libraries() {
    for version in DALLI_VERSIONS {
        let install = format!("gem install --conservative --no-document dalli -v ~>{version}.0");
        run(with_dalli(version, &install));
    }
    let mut pip = program("python3 -m pip install --upgrade python-binary-memcached --target");
    pip.arg(LIBRARIES);
    run(pip);
    // Later versions of Keyv's adapter speak the text protocol.
    let mut npm = program("npm install memjs keyv@5 @keyv/memcache@2 --prefix");
    npm.arg(LIBRARIES);
    run(npm);
    let artifact = format!("net.spy:spymemcached:{SPYMEMCACHED_VERSION}");
    let mut maven = program(&format!("mvn --quiet dependency:copy -Dartifact={artifact}"));
    maven.arg(format!("-DoutputDirectory={LIBRARIES}"));
    run(maven);
}

/// Each script exits with an error if it gets a wrong result.
fn run_clients(arguments: &[&str]) {
    let dalli = DALLI_VERSIONS.map(|version| with_dalli(version, "ruby dalli_client.rb"));
    let others = [
        "node node_clients.cjs",
        "python3 bmemcached_client.py",
        "php sessions.php",
        "java Spymemcached.java",
    ];
    for mut client in dalli.into_iter().chain(others.map(program)) {
        client.args(arguments);
        run(client);
    }
}

/// Needs Ruby, Node.js, pip, Java with Maven, and PHP with its memcached extension and the modules
/// of Cyrus SASL.
#[test]
#[ignore = "cargo xtask acceptance runs it"]
fn binary_clients_work_without_and_with_a_login() {
    install_libraries();
    let secrets = Secrets::new();
    let cluster = start(1, &secrets.node_flags());
    let address = cluster.node("n1").memcached();
    assert_eq!(Text::connect(address).run("set ready 0 0 1|a"), "STORED");
    run_clients(&[address]);

    let kvctl = |line| cluster.run("n1", &secrets.as_admin(&words(line)));
    kvctl("user create root --admin");
    let token = kvctl("user create shop --read memcached --write memcached");
    kvctl("user revoke anonymous --admin");
    wait_for("anonymous has no rights", || {
        Some(Text::connect(address).run("get key")).filter(|reply| reply != "END")
    });
    run_clients(&[address, "shop", token.trim()]);
}
