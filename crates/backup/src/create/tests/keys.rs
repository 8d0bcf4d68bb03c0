//! Locations whose key file is UTF-16.

use super::{content, create, filled};
use crate::tests::marked_encodings;
use crate::{Error, Key, Repository, Storage, VerifyOptions};

const SECRET: &str = "0123456789abcdef0123456789abcdef\r\n";

fn keyed(storage: &Storage, file: &[u8]) -> Repository {
    Repository::new(storage.clone(), Some(Key::from_secret(file).unwrap()))
}

#[tokio::test(start_paused = true)]
async fn a_new_location_opens_with_its_key_in_any_encoding() {
    let (_, model, _) = filled(0);
    let storage = Storage::in_memory();
    let [_, utf16, _] = marked_encodings(SECRET);
    let id = create(&keyed(&storage, &utf16), &model).await.unwrap().info.id;
    for file in marked_encodings(SECRET) {
        assert!(content(&keyed(&storage, &file), id).await == model.content());
    }
}

#[tokio::test(start_paused = true)]
async fn a_location_that_has_the_bytes_of_a_utf16_file_as_its_key_keeps_that_key() {
    let [_, marked, _] = marked_encodings(SECRET);
    let unmarked = &marked[2..];
    for file in [&marked[..], unmarked] {
        let (_, model, mut random) = filled(0);
        let storage = Storage::in_memory();
        let old_key = Key::from_secret(file).unwrap().without_decoding();
        let old = Repository::new(storage.clone(), Some(old_key));
        let first = create(&old, &model).await.unwrap().info.id;
        assert!(content(&keyed(&storage, file), first).await == model.content());

        model.change(&mut random, 20);
        let second = create(&keyed(&storage, file), &model).await.unwrap();
        assert_eq!((second.parent, second.warnings), (Some(first), vec![]));
        assert_eq!(old.verify(&VerifyOptions::default(), |_| {}).await.unwrap().problems, []);
    }
    let new = Storage::in_memory();
    let refused = create(&keyed(&new, unmarked), &filled(0).1).await;
    assert!(matches!(refused, Err(Error::UnfitKey { .. })), "{refused:?}");
    assert_eq!(new.list("backups").await.unwrap(), []);
}
