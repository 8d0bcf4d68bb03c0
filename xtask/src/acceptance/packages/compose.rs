//! Lets Compose validate `compose.yaml`, and starts its services' commands from the image. They
//! share one network, which stands for both the containers' and the host's.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::image::{Image, words};
use super::sandbox::{Sandbox, output};
use crate::acceptance::Context;
use crate::process::{Process, retry};

const REDIS: &str = "KVORUM_REDIS_LISTEN";
const SENTINEL: &str = "KVORUM_REDIS_SENTINEL_LISTEN";
const CLUSTER: &str = "KVORUM_REDIS_CLUSTER_LISTEN";

pub(super) fn check(context: &Context<'_>, sandbox: &Sandbox, image: &Image<'_>) -> Result<()> {
    let config = config(context)?;
    let services = config["services"].as_object().context("there are no services")?;
    ensure!(services.len() == 3, "there are {} services", services.len());
    let names: Vec<&str> = services.keys().map(String::as_str).collect();
    sandbox.shell(&format!("echo '127.0.0.1 localhost {}' >/etc/hosts", names.join(" ")), &[])?;

    let (mut nodes, mut health_checks) = (Vec::new(), Vec::new());
    for (name, service) in services {
        check_ports(service).with_context(|| format!("service {name}"))?;
        let volume = &service["volumes"][0];
        let has_volume = volume["source"] == **name && volume["target"] == image.volume()?;
        ensure!(has_volume, "{name} does not keep its data in a volume of its own");
        let variables = service["environment"].as_object().context("there are no variables")?;
        let variables: Vec<String> = variables
            .iter()
            .map(|(name, value)| format!("{name}={}", value.as_str().unwrap_or_default()))
            .collect();
        let container = image.create(name)?;
        let command = [words(&image.config["Entrypoint"])?, words(&service["command"])?].concat();
        let node = Process::start(&mut container.command(&variables, &command), &container.volume)?;
        let health = words(&service["healthcheck"]["test"])?;
        let health = health.strip_prefix(&["CMD"]).context("the health check needs a shell")?;
        health_checks.push(container.command(&variables, health));
        nodes.push(node);
    }
    for check in &mut health_checks {
        retry("a health check to pass", || output(check))?;
    }

    let client = image.create("client")?;
    let kvctl = |arguments: &[&str]| output(client.command(&[], &["kvctl"]).args(arguments));
    retry("all replicas to store a key", || kvctl(&["put", "greeting", "hello", "-w", "all"]))?;
    for service in services.values() {
        let address = format!("127.0.0.1:{}", port(service, "KVORUM_LISTEN")?);
        let value = kvctl(&["-e", &address, "--timeout", "30s", "get", "greeting"])?;
        ensure!(value == "hello", "{address} has the value {value:?}");
        let mut curl = sandbox.command("curl");
        let url = format!("http://127.0.0.1:{}/", port(service, "KVORUM_HTTP_LISTEN")?);
        let page = output(curl.args(["--silent", "--show-error", "--fail", &url]))?;
        ensure!(page.contains("<html"), "{url} is not the console");
        for (variable, command, expected) in [
            (REDIS, "PING", "+PONG"),
            (SENTINEL, "SENTINEL GET-MASTER-ADDR-BY-NAME db0", "\n127.0.0.1\r"),
            (CLUSTER, "CLUSTER SLOTS", "\n127.0.0.1\r"),
        ] {
            let port = port(service, variable)?;
            let script = format!(
                r"exec 3<>/dev/tcp/127.0.0.1/{port}; printf '{command}\r\nQUIT\r\n' >&3; cat <&3"
            );
            let reply = output(sandbox.command("timeout").args(["60", "bash", "-ec", &script]))?;
            ensure!(reply.contains(expected), "port {port} answers {command} with {reply:?}");
        }
    }
    for node in nodes {
        node.stop_wrapped()?;
    }
    println!("compose: three nodes form a cluster, and answer on every published port");
    Ok(())
}

/// The file as Compose understands it. This needs no Docker daemon.
fn config(context: &Context<'_>) -> Result<Value> {
    let has_plugin = output(Command::new("docker").args(["compose", "version"])).is_ok();
    let mut command = Command::new(if has_plugin { "docker" } else { "docker-compose" });
    command.args(has_plugin.then_some("compose")).arg("--file");
    command.arg(context.root.join("deploy/docker/compose.yaml")).args(["config", "--format=json"]);
    output(&mut command)
        .and_then(|json| Ok(serde_json::from_str(&json)?))
        .context("Docker Compose 2 or later must accept the file")
}

/// Checks what a shared network cannot show: the host reaches the ports for clients, at the
/// advertised address, and no other machine does.
fn check_ports(service: &Value) -> Result<()> {
    let ports = service["ports"].as_array().context("no port is published")?;
    let mut published = Vec::new();
    for port in ports {
        ensure!(port["host_ip"] == "127.0.0.1", "other machines can reach {port}");
        let target = port["target"].to_string();
        ensure!(port["published"] == *target, "the host has another number for {port}");
        published.push(target);
    }
    let variables = ["KVORUM_LISTEN", "KVORUM_HTTP_LISTEN", REDIS, SENTINEL, CLUSTER];
    let expected: Vec<&str> = Result::from_iter(variables.map(|name| port(service, name)))?;
    ensure!(published == expected, "it publishes {published:?} and listens on {expected:?}");
    let is_open = service["environment"]["KVORUM_OPEN"] == "true";
    ensure!(is_open, "protected mode would refuse the clients of its published ports");
    let advertised = &service["environment"]["KVORUM_ADVERTISE"];
    ensure!(*advertised == format!("127.0.0.1:{}", expected[0]), "it advertises {advertised}");
    Ok(())
}

/// The port of a listen address. A published port reaches only a wildcard address.
fn port<'a>(service: &'a Value, variable: &str) -> Result<&'a str> {
    let address = service["environment"][variable].as_str();
    let port = address.and_then(|address| address.strip_prefix("0.0.0.0:"));
    port.with_context(|| format!("{variable} is not 0.0.0.0:PORT"))
}
