use kvorum_history::jsonl::Object;
use serde_json::{Value, json};

use super::*;

/// A stale read, while a write is in flight. All events are on one line.
const STALE: &str = "[{:process 0 :type :invoke :f :write :value [\"<k>\" 1]} \
                     {:process 0 :type :ok :f :write :value [\"<k>\" 1]} \
                     {:process 1 :type :invoke :f :read :value [\"<k>\" nil]} \
                     {:process 0 :type :invoke :f :write :value [\"<k>\" 2]} \
                     {:process 1 :type :ok :f :read :value [\"<k>\" nil]} \
                     {:process 0 :type :ok :f :write :value [\"<k>\" 2]}]";

fn file(text: &str) -> (tempfile::TempDir, PathBuf) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("history");
    std::fs::write(&path, text).unwrap();
    (directory, path)
}

fn independent() -> CheckOptions {
    let mut options = CheckOptions::new(Object::Register);
    options.independent = true;
    options
}

#[test]
fn events_on_one_line_of_edn_are_reported_in_their_order() {
    let (_directory, path) = file(STALE);
    let verdict = check_history(&path, &independent()).unwrap();
    let text = verdict.to_string();
    assert!(text.contains("write 2 (in flight)"), "{text}");
    assert_eq!(text.matches("\n>").count(), 1, "{text}");
    let report: Value = serde_json::from_str(&verdict.to_json()).unwrap();
    assert_eq!(report["stuck"]["prefix"][2]["outcome"], json!("unknown"));
}

#[test]
fn only_a_violation_is_drawn_and_never_over_the_history() {
    let (directory, path) = file(STALE);
    let page = directory.path().join("page.html");
    let mut lenient = independent();
    lenient.ignore_nil_reads = true;
    assert!(!check_history(&path, &lenient).unwrap().write_html(&page).unwrap());
    assert!(!page.exists());

    let verdict = check_history(&path, &independent()).unwrap();
    assert!(verdict.write_html(&page).unwrap());
    let html = std::fs::read_to_string(&page).unwrap();
    for part in ["Key &quot;&lt;k&gt;&quot; is not", "read → nil", "impossible in this state"] {
        assert!(html.contains(part), "{part}: {html}");
    }
    assert!(matches!(verdict.write_html(&path), Err(Error::Invalid(_))));
    assert_eq!(std::fs::read_to_string(&path).unwrap(), STALE);
    assert!(matches!(verdict.write_html(directory.path()), Err(Error::Other(_))));
}

#[test]
fn options_that_do_not_fit_the_history_are_refused() {
    let (_directory, path) = file(r#"{"process":0,"type":"invoke","f":"read","key":1}"#);
    assert!(check_history(&path, &CheckOptions::counters()).is_ok());
    let error = check_history(&path, &independent()).unwrap_err().to_string();
    assert!(error.contains("need a history in EDN"), "{error}");

    let (_directory, path) = file(STALE);
    let mut options = independent();
    options.initial = Some("[".into());
    let error = check_history(&path, &options).unwrap_err().to_string();
    assert!(error.starts_with("cannot use --initial"), "{error}");
}
