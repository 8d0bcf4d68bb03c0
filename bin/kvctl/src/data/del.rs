//! `kvctl del`: one key, or several one after the other. All that begin the same are in
//! `del/prefix.rs`.

mod prefix;

use std::time::Duration;

use kvorum_cli::{Exit, Failure};
use kvorum_client::{Bytes, DeleteOptions, GetOptions};

use crate::KVCTL;
use crate::args::{self, DelArgs};
use crate::output::{Write, print_written, quoted};
use crate::target::{Target, doing};

/// How long a delete looks whether there is anything to delete. It only serves what is said in the
/// end.
const LOOK: Duration = Duration::from_millis(500);

pub(crate) async fn run(target: &Target, del: DelArgs) -> Result<(), Failure> {
    let options = DeleteOptions::new().level(del.write).consistency(del.counting.consistency());
    if let Some(prefix) = del.prefix {
        return prefix::run(target, args::bytes(prefix), (options, del.write), del.yes).await;
    }
    if del.context.is_some() && del.keys.len() > 1 {
        return Err(Failure::new(Exit::Usage, "--context is that of one key; name one"));
    }
    let has_context = del.context.is_some();
    let options = options.context(del.context.unwrap_or_default());
    let are_several = del.keys.len() > 1;
    for key in del.keys.into_iter().map(args::bytes) {
        let existed = is_there(target, &key).await;
        let deleted = target.client.delete_with(key.clone(), &options).await;
        let deleted =
            deleted.map_err(|error| Failure::of(&doing("delete", &key), &error).offering("-w"))?;
        print_written(
            target.wants_json(),
            Write::Deleted { existed, are_several },
            &key,
            &deleted,
        )?;
        if has_context && is_there(target, &key).await == Some(true) {
            KVCTL.complain(&format!(
                "note: {} still has a value: it was written by somebody who had not seen what was \
                 deleted, or after that context was read",
                quoted(&key)
            ));
        }
    }
    Ok(())
}

/// Whether there is such a key, if that can be told at once.
async fn is_there(target: &Target, key: &Bytes) -> Option<bool> {
    let options =
        GetOptions::new().timeout(LOOK.min(target.timeout / 4).max(Duration::from_millis(1)));
    let got = target.client.get_with(key.clone(), &options).await;
    got.ok().map(|got| !got.versions.is_empty())
}
