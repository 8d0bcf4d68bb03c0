//! Runs the containers of a rendered CronJob next to the pods, one after the other.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;

use super::{DOMAIN, Pods, expand, text};
use crate::harness::{binaries, finish};

/// The job resolves names as this pod does.
const NEIGHBOUR: usize = 0;

impl Pods {
    /// Runs a Job, or one job of a CronJob. Returns the standard error of the container that
    /// failed.
    pub(crate) fn run_job(&self, object: &Value) -> Result<(), String> {
        let job = object["spec"].get("jobTemplate").unwrap_or(object);
        let pod = &job["spec"]["template"]["spec"];
        for container in items(&pod["initContainers"]).chain(items(&pod["containers"])) {
            let variables = self.job_variables(pod, container);
            let words = items(&container["command"]).chain(items(&container["args"]));
            let words: Vec<String> = words.map(|word| expand(text(word), &variables)).collect();
            let program = Path::new(&words[0]).strip_prefix("/usr/bin").unwrap();
            let mut command = self.isolated(NEIGHBOUR);
            command.arg(binaries().join(program)).args(&words[1..]).envs(variables);
            let output = finish(command);
            if !output.status.success() {
                return Err(String::from_utf8_lossy(&output.stderr).into_owned());
            }
        }
        Ok(())
    }

    /// Sets an entry of a Secret, which is created if it does not exist.
    pub(crate) fn set_secret(&self, name: &str, entry: &str, value: impl AsRef<[u8]>) {
        fs::create_dir_all(self.secret(name)).unwrap();
        fs::write(self.secret(name).join(entry), value).unwrap();
    }

    /// The directory of a PersistentVolumeClaim.
    pub(crate) fn claim(&self, name: &str) -> PathBuf {
        let path = self.path(&format!("claim-{name}"));
        fs::create_dir_all(path.join("lost+found")).unwrap();
        path
    }

    fn job_variables(&self, pod: &Value, container: &Value) -> BTreeMap<String, String> {
        let mut variables = BTreeMap::new();
        for source in items(&container["envFrom"]) {
            for entry in fs::read_dir(self.secret(text(&source["secretRef"]["name"]))).unwrap() {
                let entry = entry.unwrap();
                let value = fs::read_to_string(entry.path()).unwrap();
                variables.insert(entry.file_name().into_string().unwrap(), value);
            }
        }
        for variable in items(&container["env"]) {
            let value = match variable["value"].as_str() {
                Some(path) if path.starts_with('/') => self.job_path(pod, container, path),
                Some(value) => value.to_owned(),
                None => {
                    let field = &variable["valueFrom"]["fieldRef"]["fieldPath"];
                    assert_eq!(field, "metadata.namespace");
                    DOMAIN.split('.').next().unwrap().to_owned()
                }
            };
            variables.insert(text(&variable["name"]).to_owned(), value);
        }
        variables
    }

    /// Translates a path, which must be on a claim or name a mounted entry of a Secret.
    fn job_path(&self, pod: &Value, container: &Value, path: &str) -> String {
        let found = items(&container["volumeMounts"]).find_map(|mount| {
            let rest = Path::new(path).strip_prefix(text(&mount["mountPath"])).ok()?;
            let volume = items(&pod["volumes"]).find(|it| it["name"] == mount["name"])?;
            if let Some(claim) = volume["persistentVolumeClaim"]["claimName"].as_str() {
                return Some(self.claim(claim).join(rest));
            }
            let secret = &volume["secret"];
            let item = items(&secret["items"]).find(|it| Path::new(text(&it["path"])) == rest)?;
            Some(self.secret(text(&secret["secretName"])).join(text(&item["key"])))
        });
        found.unwrap_or_else(|| panic!("{path} is on no volume")).display().to_string()
    }
}

/// The elements of an optional list.
fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}
