//! Checks the manual's certificate and Prometheus job against the rendered chart.

use std::process::Command;

use serde_json::json;

use super::chart::{self, ROOT, SECURED};
use crate::harness::finish;

/// The text of a page between `start` and the next `end`.
fn excerpt(page: &str, start: &str, end: &str) -> String {
    let text = std::fs::read_to_string(format!("{ROOT}/docs/{page}")).unwrap();
    let (_, rest) = text.split_once(start).unwrap_or_else(|| panic!("{page} lacks {start}"));
    rest.split_once(end).unwrap().0.to_owned()
}

/// The names in the manual's certificate, as the reader's shell expands them.
fn certificate_names() -> Vec<String> {
    let words = excerpt("operating/kubernetes.md", "$ kvctl cert create --dir certs ", "\n$ ");
    let mut bash = Command::new("bash");
    bash.args(["-c", &format!("echo {words}")]);
    let names = String::from_utf8(finish(bash).stdout).unwrap();
    names.split_whitespace().map(str::to_owned).collect()
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_certificate_names_every_service() {
    chart::require_tools();
    let names = certificate_names();
    let rendered = chart::render(&["--set", "memcached.enabled=true"]);
    for service in chart::of_kind(&rendered, "Service") {
        let name = service["metadata"]["name"].as_str().unwrap();
        let full_name = format!("{name}.default.svc.cluster.local");
        let required = if service["spec"]["clusterIP"] == "None" {
            vec![format!("*.{full_name}")]
        } else {
            vec![name.to_owned(), full_name]
        };
        for name in required {
            assert!(names.contains(&name), "the certificate lacks {name}");
        }
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_prometheus_job_selects_the_pods_and_accepts_their_certificate() {
    chart::require_tools();
    let yaml = excerpt("alerts.md", "```yaml\n", "```");
    let jobs = chart::objects(&yaml).remove(0);
    let job = &jobs[0];
    let pod = &chart::stateful_set(SECURED)["spec"]["template"];

    let discovery = &job["kubernetes_sd_configs"][0];
    assert_eq!(discovery["namespaces"]["names"], json!(["default"]), "as in the certificate");
    let selector = discovery["selectors"][0]["label"].as_str().unwrap();
    let (label, value) = selector.split_once('=').unwrap();
    assert_eq!(pod["metadata"]["labels"][label], value);
    let port = json!({"name": job["relabel_configs"][0]["regex"], "containerPort": 7402});
    assert!(pod["spec"]["containers"][0]["ports"].as_array().unwrap().contains(&port));

    // Prometheus connects to a pod's address, which no certificate can list in advance.
    assert_eq!(job["scheme"], "https");
    let server_name = job["tls_config"]["server_name"].as_str().expect("the job names the server");
    assert!(certificate_names().iter().any(|name| name == server_name), "{server_name}");
    assert!(job["authorization"]["credentials_file"].is_string());
}
