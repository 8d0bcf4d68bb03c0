//! `kvctl put`.

use std::ffi::OsString;
use std::io::Read;

use kvorum_cli::{Exit, Failure};
use kvorum_client::{Bytes, PutOptions};
use kvorum_inspect::internal::data::write::Write;

use crate::args::{self, PutArgs};
use crate::output::print_written;
use crate::target::{Target, key_action};

/// Upper bound on any cluster's value size limit. Input beyond this is not read.
const MAX_VALUE_BYTES: u64 = 2 * 1024 * 1024;

pub(crate) async fn run(target: &Target, put: PutArgs) -> Result<(), Failure> {
    let key = args::bytes(put.key);
    let value = value(put.value).await?;
    let options =
        PutOptions::new().level(put.write).ttl(put.ttl).context(put.context.unwrap_or_default());
    let options = options.consistency(put.quorum.consistency());
    let options = if put.no_ttl { options.forever() } else { options };
    let written = target.client.put_with(key.clone(), value, &options).await;
    let written =
        written.map_err(|error| Failure::offering("-w", &key_action("write", &key), &error))?;
    print_written(target, Write::Stored, &key, &written)
}

/// Returns the value that an argument stands for: itself, or standard input for `-`.
pub(crate) async fn value(argument: OsString) -> Result<Bytes, Failure> {
    if argument == "-" { read_stdin().await } else { Ok(args::bytes(argument)) }
}

async fn read_stdin() -> Result<Bytes, Failure> {
    let read = tokio::task::spawn_blocking(|| {
        let mut value = Vec::new();
        std::io::stdin().lock().take(MAX_VALUE_BYTES + 1).read_to_end(&mut value).map(|_| value)
    });
    let value = match read.await {
        Ok(Ok(value)) => value,
        Ok(Err(error)) => {
            return Err(Failure::other(format!(
                "cannot read the value from standard input: {error}"
            )));
        }
        Err(panicked) => std::panic::resume_unwind(panicked.into_panic()),
    };
    if value.len() as u64 > MAX_VALUE_BYTES {
        let message = "cannot put the value from standard input: it is longer than 2 MiB; split it";
        return Err(Failure::new(Exit::Refused, message));
    }
    Ok(value.into())
}
