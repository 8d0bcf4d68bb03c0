//! `kvctl del`: deletes one or more keys, sequentially. `--prefix` is in `del/prefix.rs`.

mod prefix;

use std::time::Duration;

use kvorum_cli::{Exit, Failure};
use kvorum_client::{Bytes, DeleteOptions, GetOptions};

use crate::KVCTL;
use crate::args::{self, DelArgs};
use crate::output::{Write, print_written, quoted};
use crate::target::{Target, key_action};

/// Timeout of the read that checks whether the key exists. Its result only affects the output.
const EXISTS_TIMEOUT: Duration = Duration::from_millis(500);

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
    for key in del.keys.into_iter().map(args::bytes) {
        let existed = exists(target, &key).await;
        let deleted = target.client.delete_with(key.clone(), &options).await;
        let deleted = deleted
            .map_err(|error| Failure::of(&key_action("delete", &key), &error).offering("-w"))?;
        print_written(
            target.wants_json(),
            Write::Deleted { existed, are_several },
            &key,
            &deleted,
        )?;
        if has_context && exists(target, &key).await == Some(true) {
            KVCTL.complain(&format!(
                "note: {} still has a value: it was written concurrently with the deleted \
                 versions, or after the context was read",
                quoted(&key)
            ));
        }
    }
    Ok(())
}

/// Returns whether the key exists, or `None` if a quick read fails.
async fn exists(target: &Target, key: &Bytes) -> Option<bool> {
    let options = GetOptions::new()
        .timeout(EXISTS_TIMEOUT.min(target.timeout / 4).max(Duration::from_millis(1)));
    let got = target.client.get_with(key.clone(), &options).await;
    got.ok().map(|got| !got.versions.is_empty())
}
