use core::pin::pin;
use core::task::{Context, Poll, Waker};
use std::string::String;

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

const SECRET: &[u8; 16] = b"sixteen random b";

fn numbered(keys: u16, value: impl Fn(u16) -> u8) -> Summary {
    Summary::new(SECRET, (0..keys).map(|key| (key.to_be_bytes(), [value(key)])))
}

fn pairs() -> impl Strategy<Value = Vec<(Vec<u8>, Vec<u8>)>> {
    vec((vec(0..8_u8, 0..3), vec(0..2_u8, 0..2)), 0..60)
}

proptest! {
    #[test]
    fn the_differences_are_those_of_the_maps(common in pairs(), a in pairs(), b in pairs()) {
        let sides = [a, b].map(|own| [common.clone(), own].concat());
        let [mine, theirs] = sides.clone().map(|pairs| Summary::new(SECRET, pairs));
        let found = mine.compare(|request| theirs.answer(request)).unwrap();

        let [mine, mut theirs] = sides.map(BTreeMap::from_iter);
        let mut expected = Differences::default();
        for (key, value) in mine {
            match theirs.remove(&key) {
                None => expected.only_mine.push(key),
                Some(other) if other != value => expected.changed.push(key),
                Some(_) => {}
            }
        }
        expected.only_theirs.extend(theirs.into_keys());
        prop_assert_eq!(found, expected);
    }
}

#[test]
fn the_traffic_follows_the_number_of_differences() {
    let mine = numbered(20_000, |_| 0);
    for (changes, max_bytes) in [(0, 40), (1, 600), (20_000, 400_000)] {
        let theirs = numbered(20_000, |key| u8::from(key < changes));
        let mut bytes = 0;
        let found = mine.compare(|request| {
            theirs.answer(request).inspect(|response| bytes += request.len() + response.len())
        });
        assert_eq!(found.unwrap().changed.len(), usize::from(changes));
        assert!(bytes <= max_bytes, "{bytes} bytes for {changes} changes");
    }
}

#[test]
fn another_secret_or_a_repeated_response_is_an_error() {
    let mine = numbered(100, |_| 0);
    let stranger = Summary::new(&[0; 16], [("k", "v")]);
    assert_eq!(mine.compare(|request| stranger.answer(request)), Err(DecodeError::Mismatch));

    let theirs = numbered(100, |_| 1);
    let mut first = None;
    let result = mine.compare(|request| first.get_or_insert(theirs.answer(request)).clone());
    assert_eq!(result, Err(DecodeError::Mismatch));
}

#[test]
fn integers_of_any_width_agree_and_their_keys_are_decoded_in_order() {
    let here = BTreeMap::from([(-2_i16, 1_u8), (3, 1), (300, 1)]);
    let mine = Summary::new(SECRET, &here);
    let theirs = Summary::new(SECRET, [(3_i64, 1_usize), (7, 1), (-7, 1), (300, 2)]);
    let found = mine.compare(|request| theirs.answer(request)).unwrap();
    assert_eq!(found.changed, [300_u64.to_be_bytes()]);
    assert_eq!(Vec::from_iter(found.clone().decode::<i32>().unwrap().keys()), [&-2, &-7, &7, &300]);
    assert_eq!(found.clone().decode::<i8>(), Err(DecodeError::KeyType("i8")));
    assert!(found.decode::<String>().is_err());
}

#[test]
fn a_search_goes_on_after_a_damaged_response() {
    let mine = numbered(100, |_| 0);
    let theirs = numbered(100, |key| u8::from(key == 7));
    let mut search = mine.search();
    while let Some(request) = search.request() {
        let response = theirs.answer(&request).unwrap();
        assert!(search.on_response(&response[..response.len() - 1]).is_err());
        assert_eq!(search.request(), Some(request));
        search.on_response(&response).unwrap();
    }
    assert_eq!(search.finish().changed, [7_u16.to_be_bytes()]);
}

#[test]
#[should_panic(expected = "only once it has no request")]
fn an_unfinished_search_gives_no_result() {
    let _ = numbered(1, |_| 0).search().finish();
}

#[test]
fn both_asynchronous_forms_run_in_a_spawned_task() {
    /// Has the bounds of `tokio::spawn`.
    fn spawn<T>(task: impl Future<Output = T> + Send + 'static) -> Poll<T> {
        pin!(task).poll(&mut Context::from_waker(Waker::noop()))
    }
    async fn call(connection: &mut Summary, request: &[u8]) -> Result<Vec<u8>, DecodeError> {
        connection.answer(request)
    }
    let outcome = spawn(async {
        let mine = numbered(100, |_| 0);
        let mut connection = numbered(101, |_| 0);
        let mut search = mine.search();
        while let Some(request) = search.request() {
            search.on_response(&call(&mut connection, &request).await?)?;
        }
        let owning = async move |request: Vec<u8>| call(&mut connection, &request).await;
        let found = mine.compare_async(owning).await?;
        assert_eq!(found, search.finish());
        Ok::<_, DecodeError>(found.only_theirs)
    });
    assert_eq!(outcome, Poll::Ready(Ok(vec![vec![0, 100]])));
}
