//! `kvctl bigkeys`, `clients` and `disk`.

use kvorum_cli::Failure;
use kvorum_inspect::internal::{big_keys, clients, disk};

use super::args::{BigkeysArgs, ClientsArgs, DiskArgs};
use crate::KVCTL;
use crate::output::{print, print_json, unix_ms};
use crate::target::Target;

pub(crate) async fn big_keys(target: &Target, args: BigkeysArgs) -> Result<(), Failure> {
    let big = target.client.big_keys(args.only_keyspace.as_deref()).await;
    let mut big = big.map_err(|error| Failure::of("get the big keys", &error))?;
    if args.growing {
        big_keys::sort_by_growth(&mut big.keys);
    }
    complain(&big_keys::notes(&big));
    if target.wants_json() { print_json(&big) } else { print(big_keys::text(&big)) }
}

pub(crate) async fn clients(target: &Target, args: ClientsArgs) -> Result<(), Failure> {
    let listed = target.client.clients(args.limit).await;
    let listed = listed.map_err(|error| Failure::of("list the clients", &error))?;
    complain(&clients::notes(&listed));
    if target.wants_json() { print_json(&listed) } else { print(clients::text(&listed, unix_ms())) }
}

pub(crate) async fn disk(target: &Target, args: DiskArgs) -> Result<(), Failure> {
    let node = args.node.as_deref();
    let keyspace = args.only_keyspace.as_deref();
    let usage = target.client.disk_usage(node, keyspace).await;
    let mut usage = usage.map_err(|error| Failure::of("get the disk usage", &error))?;
    complain(&disk::notes(&usage));
    usage.nodes.retain(|disk| node.is_none_or(|name| name == disk.node));
    for disk in &mut usage.nodes {
        disk.keyspaces.retain(|found, _| keyspace.is_none_or(|name| name == found));
    }
    if !target.wants_json() {
        return print(disk::text(&usage));
    }
    if usage.nodes.is_empty() {
        // No node has reported, so the total is unknown.
        let mut document = serde_json::json!(usage);
        document["total"] = serde_json::Value::Null;
        return print_json(&document);
    }
    print_json(&usage)
}

fn complain(notes: &[String]) {
    for note in notes {
        KVCTL.complain(note);
    }
}
