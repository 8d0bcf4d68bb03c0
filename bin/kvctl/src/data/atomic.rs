//! `kvctl cas` and `kvctl incr`.

use kvorum_cli::{Exit, Failure};
use kvorum_client::{Expected, json};
use kvorum_inspect::internal::data::write::found;

use crate::args::{self, CasArgs, IncrArgs};
use crate::data::put;
use crate::output::{print, print_json};
use crate::target::{Target, key_action};

pub(crate) async fn compare_and_set(target: &Target, cas: CasArgs) -> Result<(), Failure> {
    let (key, options) = (args::bytes(cas.key), cas.expiry.options());
    let expected = match (cas.expect, cas.if_version) {
        (Some(value), _) => Expected::Value(args::bytes(value)),
        (None, Some(version)) => Expected::Version(version),
        (None, None) => Expected::Absent,
    };
    let client = &target.client;
    let (verb, done, compared) = match cas.set {
        Some(value) => {
            let value = put::value(value).await?;
            let compared = client.compare_and_set_with(key.clone(), expected, value, &options);
            ("set", "stored", compared.await)
        }
        None => ("delete", "deleted", client.compare_and_delete(key.clone(), expected).await),
    };
    let action = key_action(verb, &key);
    let compared = compared.map_err(|error| Failure::of(&action, &error))?;
    if !compared.is_applied {
        // A closed pipe must not turn a failed comparison into success.
        if target.wants_json() {
            let _ = print_json(&json::compare_and_set(&key, &compared));
        }
        let message =
            format!("did not {action}: the condition does not hold; {}", found(&compared));
        return Err(Failure::new(Exit::Nothing, message));
    }
    if target.wants_json() {
        print_json(&json::compare_and_set(&key, &compared))
    } else {
        print(format!("{done} (version {})\n", compared.version))
    }
}

pub(crate) async fn increment(target: &Target, incr: IncrArgs) -> Result<(), Failure> {
    let (key, options) = (args::bytes(incr.key), incr.expiry.options());
    let sum = target.client.increment_with(key.clone(), incr.amount, &options).await;
    let sum = sum.map_err(|error| Failure::of(&key_action("increment", &key), &error))?;
    if target.wants_json() {
        print_json(&json::increment(&key, &sum))
    } else {
        print(format!("{}\n", sum.value))
    }
}
