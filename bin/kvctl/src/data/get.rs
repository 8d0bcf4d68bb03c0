//! `kvctl get`: reads one or more keys, sequentially.

use kvorum_cli::{Exit, Failure};
use kvorum_client::{Bytes, Error, GetOptions, TypedGot, json};
use kvorum_inspect::internal::data::collection;
use kvorum_inspect::internal::data::get::{
    Style, raw_siblings_failure, shown, shown_collection, siblings_note,
};
use kvorum_inspect::internal::wording::amended;

use crate::KVCTL;
use crate::args::{self, GetArgs};
use crate::data::several::MissingKeys;
use crate::output::terminal::print_data;
use crate::output::{note_fallback, print, print_json, quoted, unix_ms};
use crate::target::{Target, key_action};

pub(crate) async fn run(target: &Target, get: GetArgs) -> Result<(), Failure> {
    if get.show_context && get.keys.len() > 1 {
        return Err(Failure::new(
            Exit::Usage,
            "--show-context applies to a single key; specify only one",
        ));
    }
    if get.raw && target.wants_json() {
        return Err(Failure::new(
            Exit::Usage,
            "--raw cannot be combined with -o json; omit one of them",
        ));
    }
    let style = match (get.raw, get.keys.len()) {
        (true, _) => Style::Raw,
        (false, 1) => Style::Values,
        (false, _) => Style::Pairs,
    };
    let options = GetOptions::new().level(get.read).consistency(get.quorum.consistency());
    let mut several = MissingKeys::default();
    for key in get.keys.iter().cloned().map(args::bytes) {
        several.add(one(target, key, &options, style, &get).await)?;
    }
    several.end()
}

async fn one(
    target: &Target,
    key: Bytes,
    options: &GetOptions,
    style: Style,
    get: &GetArgs,
) -> Result<(), Failure> {
    let got = target.client.get_typed(key.clone(), options).await;
    if let Err(error @ Error::Precondition { .. }) = &got
        && let Ok(why) = target.client.admin().why(key.clone()).await
        && let Some(outline) = collection::outline(&why)
    {
        let failure = Failure::of(&key_action("read", &key), error);
        return Err(amended(failure, |message| format!("{message}; it is {outline}")));
    }
    let TypedGot { mut got, value_type, .. } =
        got.map_err(|error| Failure::offering("-r", &key_action("read", &key), &error))?;
    if get.show_context {
        let none = || {
            format!("cannot show the context of {}: the node has none yet; try again", quoted(&key))
        };
        let context = json::encode_context(&got.context)
            .ok_or_else(|| Failure::new(Exit::Unavailable, none()))?;
        return print(format!("{context}\n").as_bytes());
    }
    if let Some(elements) = collection::elements(&key, value_type, &got.versions)? {
        if target.wants_json() {
            return print_json(&json::get_as(&key, &got, &elements, unix_ms()));
        }
        print_data(&shown_collection(&key, value_type, &elements, style)?)?;
        if let Some(note) = collection::length_note(&key, &elements) {
            KVCTL.complain(&note);
        }
        return Ok(());
    }
    if get.newest {
        got.versions.truncate(1);
    }
    if style == Style::Raw && got.try_value().is_err() {
        return Err(raw_siblings_failure(&key, &got));
    }
    let found = !got.versions.is_empty();
    if target.wants_json() {
        print_json(&json::get(&key, &got, unix_ms()))?;
    } else {
        print_data(&shown(&key, &got, style))?;
        note_fallback(&got.replicas);
        if got.versions.len() > 1 && style != Style::Raw {
            KVCTL.complain(&siblings_note(&key, &got));
        }
    }
    if found {
        return Ok(());
    }
    let message = format!("there is no key {} in {}", quoted(&key), target.keyspace_phrase());
    Err(Failure::new(Exit::Nothing, message))
}
