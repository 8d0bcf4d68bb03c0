//! Stands in for the kubelet and the cluster's DNS: starts the container of a rendered StatefulSet
//! as plain processes. Each has a loopback address and a hosts file of its own. The pods share one
//! network and one file system, so `0.0.0.0` becomes the pod's address, and a mount path becomes a
//! temporary directory. Everything else is as rendered.

mod job;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::atomic::{AtomicU8, Ordering};

use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;

use super::chart;
use crate::harness::{
    Process, WAIT_TIMEOUT, assert_success, binaries, finish, skip_without_privilege, wait_for,
};

/// The domain of the Services in the pods' namespace.
pub(super) const DOMAIN: &str = "shop.svc.cluster.local";

/// The pods of the release `kvorum`, by ordinal.
pub(super) struct Pods {
    running: BTreeMap<usize, Pod>,
    /// The `spec` of the StatefulSet.
    set: Value,
    directory: TempDir,
}

struct Pod {
    ip: String,
    process: Process,
}

impl Pods {
    /// Renders the chart and starts no pod. Returns `None` without the privilege to mount.
    pub(super) fn new(values: &str) -> Option<Self> {
        chart::require_tools();
        let set = chart::stateful_set(&format!("bootstrap.partitions=16,{values}"))["spec"].take();
        let pods = Self { running: BTreeMap::new(), set, directory: tempfile::tempdir().unwrap() };
        // A pod that does not exist must not be looked up on the machine's name server.
        fs::write(pods.path("nsswitch.conf"), "hosts: files\n").unwrap();
        pods.publish_to(0);
        if !pods.isolated(0).arg("true").output().is_ok_and(|it| it.status.success()) {
            skip_without_privilege("mount a hosts file");
            return None;
        }
        Some(pods)
    }

    /// The directory that holds the entries of a Secret.
    pub(super) fn secret(&self, name: &str) -> PathBuf {
        self.path(&format!("secret-{name}"))
    }

    /// Starts and stops pods until `replicas` run, and waits until they are ready.
    pub(super) fn scale(&mut self, replicas: usize) {
        for ordinal in (replicas..self.running.len()).rev() {
            self.stop(ordinal);
        }
        for ordinal in 0..replicas {
            if !self.running.contains_key(&ordinal) {
                self.start(ordinal);
            }
        }
        self.running.keys().for_each(|ordinal| self.publish_to(*ordinal));
        for ordinal in 0..replicas {
            for probe in ["startupProbe", "livenessProbe", "readinessProbe"] {
                wait_for(&format!("pod {ordinal} passes its {probe}"), || {
                    self.passes(ordinal, probe).then_some(())
                });
            }
        }
    }

    /// Starts a pod at a new address, which the others learn only at the next [`Self::scale`].
    pub(super) fn start(&mut self, ordinal: usize) {
        static NEXT: AtomicU8 = AtomicU8::new(1);
        let [.., high, low] = std::process::id().to_be_bytes();
        let ip = format!("127.{}.{low}.{}", high | 128, NEXT.fetch_add(1, Ordering::Relaxed));
        let variables = self.variables(ordinal, &ip);
        let words = ["command", "args"].into_iter().flat_map(|it| list(&self.container()[it]));
        let words: Vec<String> = words.map(|word| expand(text(word), &variables)).collect();
        let program = Path::new(&words[0]).strip_prefix("/usr/bin").unwrap();
        let log = File::options().create(true).append(true).open(self.log_path(ordinal)).unwrap();
        self.publish_to(ordinal);
        let mut command = self.isolated(ordinal);
        command.arg(binaries().join(program)).args(&words[1..]).envs(variables).stderr(log);
        self.running.insert(ordinal, Pod { ip, process: Process::start(&name(ordinal), command) });
        self.publish_to(ordinal);
    }

    /// Deletes a pod, and keeps its volume.
    pub(super) fn stop(&mut self, ordinal: usize) {
        let mut pod = self.running.remove(&ordinal).unwrap();
        pod.process.signal(Signal::TERM);
        assert!(pod.process.wait().success());
    }

    pub(super) fn delete_volume(&self, ordinal: usize) {
        fs::remove_dir_all(self.volume(ordinal, "data")).unwrap();
    }

    pub(super) fn passes(&self, ordinal: usize, probe: &str) -> bool {
        let get = &self.container()[probe]["httpGet"];
        let host = &self.running[&ordinal].ip;
        self.http_status(ordinal, text(&get["port"]), host, text(&get["path"])) == Some(200)
    }

    pub(super) fn http_status(
        &self,
        ordinal: usize,
        port: &str,
        host: &str,
        path: &str,
    ) -> Option<u16> {
        let request = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
        self.exchange(ordinal, port, &request)?.split(' ').nth(1)?.parse().ok()
    }

    /// Sends a request to a named port, and reads until the node closes the connection.
    pub(super) fn exchange(&self, ordinal: usize, port: &str, request: &str) -> Option<String> {
        let port = list(&self.container()["ports"]).find(|it| it["name"] == port).unwrap();
        let address = format!("{}:{}", self.running[&ordinal].ip, port["containerPort"]);
        let mut stream = TcpStream::connect(address).ok()?;
        stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
        stream.write_all(request.as_bytes()).ok()?;
        let mut response = String::new();
        stream.read_to_string(&mut response).ok().map(|_| response)
    }

    /// Runs `kvctl` in a pod, as `kubectl exec` does, against the pod's own DNS name.
    pub(super) fn try_kvctl(&self, ordinal: usize, line: &str) -> Output {
        let mut command = self.isolated(ordinal);
        command.envs(self.variables(ordinal, &self.running[&ordinal].ip));
        command.arg(binaries().join("kvctl")).args(["--timeout", "20s", "-e"]);
        command.arg(format!("{}.{}", name(ordinal), self.headless()));
        command.args(line.split_whitespace().map(|word| self.mounted(ordinal, word)));
        finish(command)
    }

    pub(super) fn kvctl(&self, ordinal: usize, line: &str) -> String {
        let output = self.try_kvctl(ordinal, line);
        assert_success(&output, line);
        String::from_utf8(output.stdout).unwrap()
    }

    pub(super) fn ordinals(&self) -> impl Iterator<Item = usize> {
        self.running.keys().copied()
    }

    pub(super) fn log(&self, ordinal: usize) -> String {
        fs::read_to_string(self.log_path(ordinal)).unwrap()
    }

    /// The container's environment. A value may refer to the variables before it.
    fn variables(&self, ordinal: usize, ip: &str) -> BTreeMap<String, String> {
        let mut variables = BTreeMap::new();
        for variable in list(&self.container()["env"]) {
            let value = match variable["valueFrom"]["fieldRef"]["fieldPath"].as_str() {
                Some("metadata.name") => name(ordinal),
                Some("metadata.namespace") => DOMAIN.split('.').next().unwrap().to_owned(),
                Some(other) => panic!("the test does not provide the field {other}"),
                None => expand(text(&variable["value"]), &variables),
            };
            let value = self.mounted(ordinal, &value.replace("0.0.0.0", ip));
            variables.insert(text(&variable["name"]).to_owned(), value);
        }
        variables
    }

    /// Translates a path in the container, which must be on a volume. Other words are unchanged.
    fn mounted(&self, ordinal: usize, word: &str) -> String {
        if !word.starts_with('/') {
            return word.to_owned();
        }
        let path = list(&self.container()["volumeMounts"]).find_map(|mount| {
            let rest = Path::new(word).strip_prefix(text(&mount["mountPath"])).ok()?;
            Some(self.volume(ordinal, text(&mount["name"])).join(rest))
        });
        path.unwrap_or_else(|| panic!("{word} is on no volume")).to_str().unwrap().to_owned()
    }

    fn volume(&self, ordinal: usize, name: &str) -> PathBuf {
        if list(&self.set["volumeClaimTemplates"]).any(|it| it["metadata"]["name"] == name) {
            let path = self.path(&format!("{name}-{ordinal}"));
            fs::create_dir_all(path.join("lost+found")).unwrap();
            return path;
        }
        let volume = list(&self.set["template"]["spec"]["volumes"]).find(|it| it["name"] == name);
        self.secret(text(&volume.unwrap()["secret"]["secretName"]))
    }

    /// Gives one pod the current records of the headless Service, and of the one for gRPC.
    pub(super) fn publish_to(&self, ordinal: usize) {
        let (mut hosts, service) = (String::new(), self.headless());
        for (ordinal, Pod { ip, .. }) in &self.running {
            writeln!(hosts, "{ip} {}.{service}\n{ip} {service}", name(*ordinal)).unwrap();
            writeln!(hosts, "{ip} kvorum.{DOMAIN}").unwrap();
        }
        fs::write(self.hosts(ordinal), hosts).unwrap();
    }

    /// A command that runs its arguments with the pod's hosts file, in a private mount namespace.
    fn isolated(&self, ordinal: usize) -> Command {
        let script = r#"mount --bind "$1" /etc/hosts; mount --bind "$2" /etc/nsswitch.conf
            shift 2; exec "$@""#;
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", "--mount", "sh", "-ec", script, "sh"]);
        command.arg(self.hosts(ordinal)).arg(self.path("nsswitch.conf")).stdin(Stdio::null());
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap());
        // Without this, glibc returns only the first address of a name in a hosts file.
        command.env("RESOLV_MULTI", "on");
        command
    }

    pub(super) fn container(&self) -> &Value {
        &self.set["template"]["spec"]["containers"][0]
    }

    fn headless(&self) -> String {
        format!("{}.{DOMAIN}", text(&self.set["serviceName"]))
    }

    fn hosts(&self, ordinal: usize) -> PathBuf {
        self.path(&format!("hosts-{ordinal}"))
    }

    fn log_path(&self, ordinal: usize) -> PathBuf {
        self.path(&format!("log-{ordinal}"))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }
}

impl Drop for Pods {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for ordinal in self.ordinals() {
                eprintln!("the log of {}:\n{}", name(ordinal), self.log(ordinal));
            }
        }
    }
}

fn name(ordinal: usize) -> String {
    format!("kvorum-{ordinal}")
}

/// Replaces each `$(NAME)`. The kubelet would keep an unknown one, which here is a mistake.
fn expand(template: &str, variables: &BTreeMap<String, String>) -> String {
    let replace = |text: String, (name, value): (&String, &String)| {
        text.replace(&format!("$({name})"), value)
    };
    let expanded = variables.iter().fold(template.to_owned(), replace);
    assert!(!expanded.contains("$("), "{template} refers to an undefined variable");
    expanded
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().unwrap().iter()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}
