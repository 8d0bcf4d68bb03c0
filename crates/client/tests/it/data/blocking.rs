//! The blocking client. The test's runtime serves the fake node, and other threads call it.

use std::thread;
use std::time::{Duration, Instant};

use kvorum_client::blocking::Client;
use kvorum_client::{Change, Config, Expected, LockOptions, ScanOptions};
use tokio::task::spawn_blocking;

use super::store::{config, node};

#[tokio::test]
async fn threads_share_one_client() {
    let fake = node().await;
    let config = config(&fake);
    let calls = spawn_blocking(|| {
        let client = Client::connect(config).unwrap();
        thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    (0..25).map(|_| client.increment("n", 1).unwrap()).collect::<Vec<_>>()
                });
            }
        });
        assert_eq!(client.get("n").unwrap().value().unwrap(), "100");
        assert!(client.update("n", |_| Change::Set("0".into())).unwrap().is_changed);
        assert!(!client.compare_and_set("n", Expected::Absent, "1").unwrap().is_applied);
        assert!(client.compare_and_delete("n", Expected::Value("0".into())).unwrap().is_applied);
        assert!(client.put_many([("a", "1"), ("b", "2"), ("c", "3")]).iter().all(Result::is_ok));
        client.delete("c").unwrap();

        let mut rows = client.scan_rows(ScanOptions::new());
        assert_eq!(rows.next().unwrap().unwrap().key, "a");
        let rest = client.scan_rows(ScanOptions::new().from(rows.cursor().clone()));
        drop((client, rows));
        assert_eq!(rest.map(|row| row.unwrap().key).collect::<Vec<_>>(), ["b"]);
    });
    calls.await.unwrap();
}

#[tokio::test]
async fn a_lock_excludes_others_until_it_is_released() {
    let config = config(&node().await);
    let calls = spawn_blocking(|| {
        let client = Client::lazy(config).unwrap();
        let options = LockOptions::new().ttl(Duration::from_secs(3600)).wait(Duration::ZERO);
        let mut lock = client.lock("l", &options).unwrap().unwrap();
        assert!(client.lock("l", &options).unwrap().is_none());
        assert!(lock.renew().unwrap() && lock.valid_until() > Instant::now());
        let token = lock.token();
        assert!(lock.release().unwrap());
        assert!(client.lock("l", &options).unwrap().unwrap().token() > token);

        // The client's thread renews a lock while its holder makes no call.
        let short = options.ttl(Duration::from_millis(100));
        let lock = client.lock("short", &short).unwrap().unwrap();
        let acquired = lock.valid_until();
        while lock.valid_until() == acquired {
            assert!(acquired.elapsed() < Duration::from_secs(60), "the lock is not renewed");
            std::thread::sleep(Duration::from_millis(5));
        }
    });
    calls.await.unwrap();
}

#[tokio::test]
async fn background_tasks_run_between_calls_and_end_with_the_client() {
    let fake = node().await;
    let config = Config::new([&fake.address]);
    let client = spawn_blocking(|| Client::lazy(config).unwrap()).await.unwrap();
    fake.until("a refresh without any call", |log| log.topologies > 0).await;
    let client = spawn_blocking(|| client.get("k").map(|_| client).unwrap()).await.unwrap();
    drop(client);
    fake.until("the end of the session", |log| log.ended == log.sessions).await;
}

#[tokio::test]
#[should_panic(expected = "from within a runtime")]
async fn a_call_in_an_async_task_panics_instead_of_hanging() {
    let _ = Client::connect(config(&node().await));
}
