//! Typed values: types in responses, and a put that no node can mistake for one of a string.

use kvorum_client::{Client, Config, GetOptions, PutOptions, Root, Route, ScanOptions, ValueType};
use kvorum_wire::v1;
use kvorum_wire::v1::compare_and_set_request::Change;
use kvorum_wire::v1::request::Operation;
use kvorum_wire::v1::response::Result as Answer;

use crate::fake::{Fake, Reply};

fn client(node: &Fake) -> Client {
    Client::lazy(Config::new([&node.address]).route(Route::InOrder)).unwrap()
}

#[tokio::test]
async fn gets_and_scans_report_types_and_keep_unknown_ones() {
    let versions = |value_type| vec![v1::Version { value_type, ..Default::default() }];
    let node = Fake::start(move |operation| {
        let rows = [0, 4, 9].map(|it| v1::Row { key: "k".into(), versions: versions(it) }).into();
        Reply::Answer(match operation {
            Operation::Scan(_) => Answer::Scan(v1::ScanResponse { rows, ..Default::default() }),
            _ => Answer::Get(v1::GetResponse { versions: versions(1), ..Default::default() }),
        })
    })
    .await;
    let client = client(&node);
    let got = client.get_typed("k", &GetOptions::new()).await.unwrap();
    assert_eq!(got.value_type, ValueType::HASH);
    let page = client.scan(ScanOptions::new()).next_typed_page().await.unwrap().unwrap();
    let types: Vec<_> = page.rows.iter().map(|row| row.value_type).collect();
    assert_eq!(types, [ValueType::STRING, ValueType::SORTED_SET, ValueType::from_tag(9)]);
}

#[tokio::test]
async fn an_upload_stages_batches_and_then_stores_a_root_that_counts_them() {
    for (pages, batches) in [(0, 1), (5, 3)] {
        let node = Fake::start(|_| Reply::Answer(Answer::CompareAndSet(Default::default()))).await;
        let mut upload = client(&node).upload("k").unwrap();
        for _ in 0..pages {
            upload.push(vec![0; 400_000].into()).await.unwrap();
        }
        let options = PutOptions::new();
        let _ = upload.finish(ValueType::LIST, "root".into(), None, &options).await.unwrap();
        let last = node.log().operations().nth(batches).cloned();
        let Some(Operation::CompareAndSet(last)) = last else { panic!("too few requests") };
        let Some(Change::SetTyped(typed)) = last.change else { panic!("too many batches") };
        let root = Root::parse(ValueType::from_tag(typed.value_type as u8), &typed.value).unwrap();
        assert_eq!((root.value_type, root.count), (ValueType::LIST, pages));
        assert_eq!(root.bytes, "root");
    }
}
