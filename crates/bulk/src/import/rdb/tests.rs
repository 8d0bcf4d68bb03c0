use std::io::Cursor;

use kvorum_rdb::{Element, Encoder, Kind, Writer};

use super::read::{self, Found};
use super::*;
use crate::import::builder::Capacity;

const FLAT: Capacity = Capacity { pair_bytes: 4096, has_journals: false, string_bytes: 0 };
const JOURNALLED: Capacity =
    Capacity { pair_bytes: 4096, has_journals: true, string_bytes: 300_000 };

fn add(writer: &mut Writer, name: &str, kind: Kind, elements: Vec<Element>) {
    let mut body = Vec::new();
    let mut encoder = Encoder::new(kind);
    for element in elements {
        encoder.push(element, &mut body);
    }
    writer.key(name.as_bytes(), None, encoder.finish(&mut body));
    writer.body(&body);
}

fn file() -> Vec<u8> {
    let member = |bytes| Element::Member(vec![b'x'; bytes].into());
    let string = |bytes| vec![Element::Piece(vec![b'x'; bytes].into())];
    let mut writer = Writer::file();
    add(&mut writer, "long", Kind::List, vec![member(1000); 300]);
    add(&mut writer, "odd", Kind::List, [vec![member(1000); 300], vec![member(5000)]].concat());
    add(&mut writer, "page", Kind::String, string(270_000));
    add(&mut writer, "huge", Kind::String, string(300_001));
    add(&mut writer, "", Kind::String, string(1));
    add(&mut writer, "none", Kind::Set, vec![]);
    add(&mut writer, "log", Kind::Stream, vec![]);
    writer.select(16);
    add(&mut writer, "other", Kind::String, string(1));
    writer.finish()
}

/// What the thread finds in database 0.
async fn found(capacity: Capacity) -> String {
    let (mut batches, thread) = read::start(Cursor::new(file()), false);
    let mut text = String::new();
    while let Some(batch) = batches.recv().await {
        for found in batch {
            match found {
                Found::Other(_) => {}
                Found::Database(number, answer) => {
                    answer.send((number == 0).then_some(capacity)).unwrap();
                }
                Found::Key { name, .. } => text += &format!("; {}:", name.escape_ascii()),
                Found::Value(value) if value.part.is_some_and(|part| !part.is_last) => {
                    text += " part";
                }
                Found::Value(_) => text += " end",
                Found::Skipped(reason) => text += &format!(" {reason:?}"),
                Found::Empty => text += " empty",
            }
        }
    }
    joined(thread).await.unwrap();
    text
}

#[tokio::test]
async fn large_values_leave_in_parts_and_an_odd_key_does_not_affect_the_next() {
    assert_eq!(
        found(JOURNALLED).await,
        "; long: part end; odd: part ElementTooLarge(4096); page: part part end\
         ; huge: part TooLarge(300000); : EmptyKey; none: empty; log: end"
    );
    assert_eq!(
        found(FLAT).await,
        "; long: TooLarge(4096); odd: TooLarge(4096); page: TooLarge(4096)\
         ; huge: TooLarge(4096); : EmptyKey; none: empty; log: UnsupportedType(\"stream\")"
    );
}

#[tokio::test]
async fn a_check_finds_what_would_end_an_import_halfway() {
    let check = async |file, databases| {
        check_rdb(Cursor::new(file), databases, &mut StopSignal::channel().1).await
    };
    check(file(), RdbDatabases::One(16)).await.unwrap();
    let result = check(file(), RdbDatabases::All).await;
    assert!(matches!(result, Err(RdbImportError::Database(16))), "{result:?}");
    let result = check(file(), RdbDatabases::Sole).await;
    assert!(matches!(result, Err(RdbImportError::SeveralDatabases(0, 16))), "{result:?}");
    let mut damaged = file();
    damaged[100] ^= 1;
    let result = check(damaged, RdbDatabases::One(0)).await;
    assert!(matches!(result, Err(RdbImportError::Read(kvorum_rdb::Error::Checksum))), "{result:?}");
}
