//! Renders the Helm chart, and checks the result without starting anything.

use std::io::Write;
use std::process::{Command, Output};
use std::sync::LazyLock;

use serde_json::{Value, json};

use crate::harness::{assert_success, binary, finish, missing};

/// Cargo runs the tests in their package's directory.
pub(super) const ROOT: &str = "..";
pub(super) const CHART: &str = "./deploy/helm/kvorum";
const BACKUP_MANIFEST: &str = "deploy/kubernetes/backup.yaml";
/// The values of the plain manifests.
pub(super) const SECURED: &str = "secrets.clusterKey=kvorum-key,secrets.tls=kvorum-tls";

/// Fails the test without Helm and `kubernetes-validate`, which brings a YAML parser.
pub(super) fn require_tools() {
    static ARE_INSTALLED: LazyLock<bool> = LazyLock::new(|| {
        let succeeds = |program: &str, arguments: &[&str]| {
            let output = Command::new(program).args(arguments).output();
            output.is_ok_and(|output| output.status.success())
        };
        succeeds("helm", &["version"])
            && succeeds("python3", &["-c", "import kubernetes_validate, yaml"])
    });
    if !*ARE_INSTALLED {
        missing("helm and the Python package kubernetes-validate");
    }
}

/// The StatefulSet of the release `kvorum` with these `--set` values.
pub(super) fn stateful_set(values: &str) -> Value {
    of_kind(&render(&["--set", values]), "StatefulSet").remove(0)
}

/// The CronJob of the release `kvorum` with these `--set` values.
pub(super) fn cron_job(values: &str) -> Value {
    of_kind(&render(&["--set", &format!("backup.enabled=true,{values}")]), "CronJob").remove(0)
}

/// The Job that runs before an upgrade.
pub(super) fn upgrade_gate(values: &str) -> Value {
    of_kind(&render(&["--set", &format!("upgradeGate.enabled=true,{values}")]), "Job").remove(0)
}

/// The CronJob of the plain manifest.
pub(super) fn plain_cron_job() -> Value {
    objects(&std::fs::read_to_string(format!("{ROOT}/{BACKUP_MANIFEST}")).unwrap()).remove(0)
}

fn helm(arguments: &[&str]) -> Output {
    let mut command = Command::new("helm");
    command.args(arguments).current_dir(ROOT);
    finish(command)
}

/// Renders an open cluster, unless the flags say otherwise.
pub(super) fn render(flags: &[&str]) -> String {
    let output = helm(&[&["template", "kvorum", CHART, "--set", "open=true"], flags].concat());
    assert_success(&output, flags);
    String::from_utf8(output.stdout).unwrap()
}

/// Runs a program with a file that holds `yaml` as its last argument.
fn with_file(program: &str, arguments: &[&str], yaml: &str) -> Output {
    let mut file = tempfile::Builder::new().suffix(".yaml").tempfile().unwrap();
    file.write_all(yaml.as_bytes()).unwrap();
    let mut command = Command::new(program);
    command.args(arguments).arg(file.path());
    finish(command)
}

pub(super) fn objects(yaml: &str) -> Vec<Value> {
    let script = "import json, sys, yaml; \
                  json.dump(list(yaml.safe_load_all(open(sys.argv[1]))), sys.stdout)";
    let output = with_file("python3", &["-c", script], yaml);
    assert_success(&output, yaml);
    serde_json::from_slice(&output.stdout).unwrap()
}

pub(super) fn of_kind(yaml: &str, kind: &str) -> Vec<Value> {
    objects(yaml).into_iter().filter(|object| object["kind"] == kind).collect()
}

fn variable<'a>(container: &'a Value, name: &str) -> &'a Value {
    &container["env"].as_array().unwrap().iter().find(|it| it["name"] == name).unwrap()["value"]
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_manifest_is_the_rendered_chart() {
    require_tools();
    let path = "deploy/kubernetes/kvorum.yaml";
    let manifest = std::fs::read_to_string(format!("{ROOT}/{path}")).unwrap();
    // Versions of Helm differ in blank lines, so compare the objects.
    assert!(
        objects(&manifest) == objects(&render(&["--set", &format!("open=false,{SECURED}")])),
        "{path} is out of date: run `helm template kvorum {CHART} --set {SECURED} > {path}`"
    );
    assert!(of_kind(&manifest, "CronJob").is_empty(), "backups must be off by default");
    assert!(!manifest.contains("KVORUM_OPEN") && of_kind(&manifest, "Secret").is_empty());
    let values = format!("{SECURED},backup.credentialsSecret=kvorum-backup");
    assert!(
        plain_cron_job() == cron_job(&values),
        "{BACKUP_MANIFEST} is out of date: run `helm template kvorum {CHART} --show-only \
         templates/backup.yaml --set backup.enabled=true,{values} > {BACKUP_MANIFEST}`"
    );
    let chart = std::fs::read_to_string(format!("{ROOT}/{CHART}/Chart.yaml")).unwrap();
    let mut kvnode = binary("kvnode");
    kvnode.arg("--version");
    let version = String::from_utf8(finish(kvnode).stdout).unwrap();
    assert_eq!(objects(&chart)[0]["appVersion"], version.split_whitespace().nth(1).unwrap());
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_chart_passes_helm_lint_and_the_kubernetes_schemas() {
    require_tools();
    let everything = "secrets.clusterKey=key,secrets.tls=tls,antiAffinity=preferred,\
        redis.enabled=false,grpc.serviceType=LoadBalancer,grpc.serviceAnnotations.a=b,\
        podAnnotations.a=b,nodeSelector.a=b,tolerations[0].operator=Exists,\
        image.pullSecrets={pull},storage.className=fast,console.hosts={db.example},\
        resources.cpu=500m,listenAddress=[::],settings.redis-ordered=true,\
        backup.enabled=true,backup.location=/backups,backup.claim=backups,\
        backup.credentialsSecret=a,backup.keySecret=b,backup.s3CaSecret=c,\
        backup.serviceAccount=d,backup.env.AWS_REGION=e,memcached.enabled=true";
    let mut rendered = String::new();
    for values in ["open=true", everything] {
        let lint = helm(&["lint", "--strict", CHART, "--set", values]);
        assert_success(&lint, String::from_utf8_lossy(&lint.stdout));
        rendered += &render(&["--set", values]);
    }
    assert_eq!(rendered.matches("KVORUM_MEMCACHED_LISTEN").count(), 1, "it is off by default");
    // `--reuse-values` keeps the defaults of an older chart, which lack these.
    let reused = "memcached.enabled=true,memcached.serviceType=null,\
        memcached.serviceAnnotations=null";
    rendered += &render(&["--set", reused]);
    let validate = |yaml: &str| with_file("kubernetes-validate", &["--strict"], yaml);
    let output = validate(&rendered);
    assert_success(&output, String::from_utf8_lossy(&output.stdout));
    assert!(!validate(&rendered.replace("readinessProbe", "readynessProbe")).status.success());
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_objects_let_a_cluster_form_and_keep_it_available() {
    require_tools();
    let yaml = render(&["--set", "resources.memory=3Gi"]);
    let set = &of_kind(&yaml, "StatefulSet")[0]["spec"];
    let labels = &set["template"]["metadata"]["labels"];
    let pod = &set["template"]["spec"];
    let container = &pod["containers"][0];
    assert_eq!(set["podManagementPolicy"], "Parallel");
    assert_eq!(pod["enableServiceLinks"], false);
    let apart =
        &pod["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
    assert_eq!(apart[0]["labelSelector"]["matchLabels"], *labels, "replicas may share a machine");
    assert_eq!(variable(container, "KVORUM_OPEN"), "true");
    assert_eq!(pod["securityContext"]["runAsNonRoot"], true);
    let sleep = json!({"preStop": {"sleep": {"seconds": 5}}});
    assert_eq!(container["lifecycle"], sleep, "stopping a pod must not decommission it");
    assert!(!render(&["--kube-version=1.29.9"]).contains("preStop"), "1.29 cannot sleep");
    let staged = stateful_set("updateStrategy.rollingUpdate.partition=2");
    assert_eq!(staged["spec"]["updateStrategy"], json!({"rollingUpdate": {"partition": 2}}));
    for probe in ["startupProbe", "livenessProbe"] {
        assert_eq!(container[probe]["httpGet"]["path"], "/livez");
    }
    assert_eq!(container["resources"]["limits"], json!({"memory": "3Gi"}));
    assert_eq!(variable(container, "KVORUM_MEMORY"), "2048MiB");

    let budget = &of_kind(&yaml, "PodDisruptionBudget")[0]["spec"];
    assert_eq!(*budget, json!({"maxUnavailable": 1, "selector": {"matchLabels": labels}}));
    let services = of_kind(&yaml, "Service");
    assert_eq!(services.len(), 4);
    let mut served = 0;
    for service in &services {
        let spec = &service["spec"];
        assert_eq!(spec["selector"], *labels);
        for port in spec["ports"].as_array().unwrap() {
            let target = json!({"name": port["targetPort"], "containerPort": port["port"]});
            assert!(container["ports"].as_array().unwrap().contains(&target), "{service}");
            served += 1;
        }
        let is_headless = service["metadata"]["name"] == set["serviceName"];
        assert_eq!(spec["clusterIP"] == "None", is_headless, "{service}");
        assert_eq!(spec["publishNotReadyAddresses"] == true, is_headless, "{service}");
    }
    assert_eq!(served, container["ports"].as_array().unwrap().len(), "a port has no Service");

    let job = &plain_cron_job()["spec"];
    assert_eq!(job["concurrencyPolicy"], "Forbid");
    let reused = cron_job("backup.location=s3://b,backup.activeDeadlineSeconds=null");
    for job in [job, &reused["spec"]] {
        assert_eq!(job["jobTemplate"]["spec"]["activeDeadlineSeconds"], 86400);
    }
    let job_labels = &job["jobTemplate"]["spec"]["template"]["metadata"]["labels"];
    let is_selected = labels.as_object().unwrap().iter().all(|(k, v)| job_labels[k] == *v);
    assert!(!is_selected, "the Services would send requests to the backup's pod");

    for replicas in [1, 2, 4, 12] {
        let values = format!("resources.memory=3Gi,replicas={replicas}");
        let mut scaled = of_kind(&render(&["--is-upgrade", "--set", &values]), "StatefulSet");
        let scaled = &mut scaled[0]["spec"];
        assert_eq!(std::mem::replace(&mut scaled["replicas"], json!(3)), replicas);
        assert_eq!(scaled, set, "scaling would restart the pods");
    }
}

/// A disruption budget counts every ready pod, and a `Parallel` update in Kubernetes 1.33 does the
/// same. So only the readiness probe can make them wait.
#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_restarted_node_has_time_for_its_hints_before_its_pod_is_ready() {
    const PAUSE_SECONDS: u64 = 15;
    require_tools();
    let set = stateful_set("replicas=3");
    let probe = &set["spec"]["template"]["spec"]["containers"][0]["readinessProbe"];
    let number = |field: &str| probe[field].as_u64().unwrap_or_else(|| panic!("no {field}"));
    // With `?quorum`, the restart of other pods could make this one unready.
    assert_eq!(probe["httpGet"]["path"], "/readyz");
    assert!(number("initialDelaySeconds") >= PAUSE_SECONDS);
    // The pause begins with the first success, and the kubelet may add a probe of its own.
    let periods = number("successThreshold") - 2;
    assert!(periods * number("periodSeconds") >= PAUSE_SECONDS, "{probe}");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn mistakes_in_the_values_are_refused() {
    require_tools();
    for (release, values, named) in [
        ("kvorum", "open=false", "set open=true"),
        ("kvorum", "open=false,secrets.clusterKey=key", "secrets.tls"),
        ("kvorum", "open=null,secrets.tls=tls", "secrets.clusterKey"),
        ("kvorum", "replicaCount=5", "replicaCount"),
        ("kvorum", "replicas=three", "replicas"),
        ("kvorum", "replicas=2", "set bootstrap.nodes=2"),
        ("kvorum", "bootstrap.partitions=100", "partitions"),
        ("kvorum", "image.repository=kvorum:1", "repository"),
        ("kvorum", "storage.size=10GB", "size"),
        ("kvorum", "resources.memory=512m", "memory"),
        ("kvorum", "resources.memory=64Mi", "at least 128Mi"),
        ("kvorum", "settings.seeds=a:1", "seeds"),
        ("kvorum", "settings.durability=sometimes", "durability"),
        ("kvorum", "console.hosts={https://db.example}", "hosts"),
        ("kvorum", "backup.enabled=true", "need a location"),
        ("kvorum", "backup.enabled=true,backup.location=/backups", "backup.claim"),
        ("kvorum", "backup.location=/tmp", "location"),
        ("kvorum", "backup.schedule=daily", "schedule"),
        ("kvorum", "updateStrategy.rollingUpdate.maxUnavailable=2", "maxUnavailable"),
        ("db.1", "replicas=3", "choose a release name"),
    ] {
        let output = helm(&["template", release, CHART, "--set", "open=true", "--set", values]);
        let message = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && message.contains(named), "{values}: {message}");
    }
}
