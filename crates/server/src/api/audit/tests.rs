use serde_json::Value;

use super::line::tests::entry;
use super::*;

fn lines(path: &Path) -> Vec<Value> {
    let text = std::fs::read_to_string(path).unwrap();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn actions(path: &Path) -> Vec<Value> {
    lines(path).iter().map(|line| line["action"].clone()).collect()
}

/// Unlike [`AuditLog::flush`], waits however slow the machine is.
fn flush(log: &AuditLog) {
    let (flushed, done) = mpsc::channel();
    log.queue.send(Message::Flush(flushed)).unwrap();
    done.recv().unwrap();
}

#[test]
fn floods_during_a_stall_do_not_crowd_out_administration_and_are_accounted_for() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("audit.log");
    let (log, writer) = AuditLog::new(&path, "n1", Clock::start()).unwrap();
    for _ in 0..20_000 {
        log.record(Class::Refusal, || entry("get", "a"));
        log.record(Class::Data, || entry("put", "a"));
    }
    log.record(Class::Administration, || entry("keyspace.drop", "a"));
    assert!(log.dropped(DropCause::TooManyRefusals) > 0);
    assert_eq!(log.warnings("n1").len(), 2);

    std::thread::spawn(|| writer.run());
    flush(&log);
    let lines = lines(&path);
    let of = |action: &'static str| lines.iter().filter(move |line| line["action"] == action);
    assert_eq!(of("keyspace.drop").count(), 1);
    assert_eq!(of("put").count(), Class::Data.max_queued());
    assert!((2000..=Class::Refusal.max_queued()).contains(&of("get").count()));
    let noted: u64 = of("audit.dropped").map(|line| line["count"].as_u64().unwrap()).sum();
    assert_eq!(noted, DropCause::ALL.map(|cause| log.dropped(cause)).iter().sum::<u64>());
    assert_eq!(log.written() + noted, 40_001);

    log.record(Class::Data, || entry("scan", "a"));
    flush(&log);
    assert_eq!(actions(&path).last().unwrap(), "scan", "the queue has room again");
}

#[test]
fn reopening_starts_a_new_file_or_keeps_the_old_one() {
    let directory = tempfile::tempdir().unwrap();
    let [path, rotated] = ["audit.log", "audit.log.1"].map(|name| directory.path().join(name));
    let log = AuditLog::open(&path, "n1", Clock::start()).unwrap();
    log.record(Class::Data, || entry("first", "a"));
    std::fs::rename(&path, &rotated).unwrap();
    std::fs::create_dir(&path).unwrap();
    log.reopen();
    log.record(Class::Data, || entry("second", "a"));
    flush(&log);
    std::fs::remove_dir(&path).unwrap();
    log.reopen();
    log.record(Class::Data, || entry("third", "a"));
    flush(&log);
    assert_eq!(actions(&rotated), ["first", "second"]);
    assert_eq!(actions(&path), ["third"]);
}
