//! `kvctl del`: deletes one or more keys, sequentially. `--prefix` is in `del/prefix.rs`.

mod prefix;

use std::time::Duration;

use kvorum_cli::{Exit, Failure};
use kvorum_client::{Bytes, DeleteOptions, GetOptions};
use kvorum_inspect::internal::data::write::Write;

use crate::KVCTL;
use crate::args::{self, DelArgs};
use crate::output::{print_written, quoted};
use crate::target::{Target, key_action};

/// Bounds on the timeout of the read that checks whether the key exists. Its result only affects
/// the output, so it gets a small share of `--timeout`.
const MIN_EXISTS_TIMEOUT: Duration = Duration::from_millis(500);
const MAX_EXISTS_TIMEOUT: Duration = Duration::from_secs(4);
/// The length of the longest key that any cluster stores.
const MAX_KEY_BYTES: usize = 1024;

pub(crate) async fn run(target: &Target, del: DelArgs) -> Result<(), Failure> {
    let options = DeleteOptions::new().level(del.write).consistency(del.quorum.consistency());
    if let Some(prefix) = del.prefix {
        return prefix::run(target, args::bytes(prefix), (options, del.write), del.yes).await;
    }
    if del.context.is_some() && del.keys.len() > 1 {
        return Err(Failure::new(
            Exit::Usage,
            "--context applies to a single key; specify only one",
        ));
    }
    let has_context = del.context.is_some();
    let options = options.context(del.context.unwrap_or_default());
    let are_several = del.keys.len() > 1;
    let keys: Vec<Bytes> = del.keys.into_iter().map(args::bytes).collect();
    if are_several {
        check_lengths(&keys)?;
    }
    let mut were_all_absent = true;
    for key in keys {
        let existed = exists(target, &key).await;
        were_all_absent &= existed == Some(false);
        let deleted = target.client.delete_with(key.clone(), &options).await;
        let deleted = deleted
            .map_err(|error| Failure::offering("-w", &key_action("delete", &key), &error))?;
        print_written(target, Write::Deleted { existed, are_several }, &key, &deleted)?;
        if has_context && exists(target, &key).await == Some(true) {
            KVCTL.complain(&format!(
                "note: {} still has a value: it was written concurrently with the deleted \
                 versions, or after the context was read",
                quoted(&key)
            ));
        }
    }
    if were_all_absent {
        target.note_nothing_found();
    }
    Ok(())
}

/// A node would refuse such a key too, but only after the keys before it have been deleted.
fn check_lengths(keys: &[Bytes]) -> Result<(), Failure> {
    for (number, key) in (1..).zip(keys) {
        if key.is_empty() || key.len() > MAX_KEY_BYTES {
            let message = format!(
                "nothing was deleted: key {number} has {} bytes, but a key has 1 to \
                 {MAX_KEY_BYTES}; check the arguments",
                key.len()
            );
            return Err(Failure::new(Exit::Refused, message));
        }
    }
    Ok(())
}

/// Returns whether the key exists, or `None` if a quick read fails.
async fn exists(target: &Target, key: &Bytes) -> Option<bool> {
    let timeout = (target.timeout / 10).clamp(MIN_EXISTS_TIMEOUT, MAX_EXISTS_TIMEOUT);
    let timeout = timeout.min(target.timeout / 4).max(Duration::from_millis(1));
    let options = GetOptions::new().timeout(timeout);
    let got = target.client.get_typed(key.clone(), &options).await;
    got.ok().map(|typed| !typed.got.versions.is_empty())
}
