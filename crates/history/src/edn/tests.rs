use proptest::prelude::*;
use proptest::sample::select;

use super::*;
use crate::jsonl::{self, LONGEST_LINE};

fn registers() -> Reader {
    Reader::new(Object::Register)
}

/// Sequential operations of one process, each as its `:f`, argument and result.
fn sequential(operations: &[(&str, &str, &str)]) -> String {
    let events = |(f, argument, result): &(&str, &str, &str)| {
        format!(
            "{{:process 0 :type :invoke :f {f} :value {argument}}}\n\
             {{:process 0 :type :ok :f {f} :value {result}}}\n"
        )
    };
    operations.iter().map(events).collect()
}

fn passes(reader: &Reader, operations: &[(&str, &str, &str)]) -> bool {
    let recording = reader.read(sequential(operations).as_bytes()).unwrap();
    recording.keys().iter().all(|key| key.is_linearizable().unwrap())
}

fn error(text: impl AsRef<[u8]>) -> String {
    registers().read(text.as_ref()).unwrap_err().to_string()
}

#[test]
fn events_keep_their_order_in_every_layout() {
    let lines = sequential(&[(":write", "1", "1"), (":read", "nil", "nil")]);
    let one_line = lines.replace('\n', ", ");
    for (text, line) in [
        (lines.clone(), 4),
        (format!("; a comment ]\n[{lines}]"), 5),
        (format!("({one_line})"), 1),
        (lines.replace('{', "#jepsen.history.Op{").replace('\n', "\r\n"), 4),
        (lines.replace(" :f", "\n :f"), 7),
    ] {
        let recording = registers().read(text.as_bytes()).unwrap();
        let key = &recording.keys()[0];
        let call = key.check().unwrap_err().stuck().unwrap().call;
        assert_eq!(key.line(call).completed, Some(line), "{text}");
    }
}

#[test]
fn the_nemesis_and_other_fields_may_hold_anything_that_clojure_prints() {
    let text = r#"
        {:process :nemesis :type :info :f :start :value [:isolated {"n1" #{"n2" "n3"}}]}
        {:process 1 :type :invoke :f :cas :value [1 2] #_ :gone #_#_ 1 2}
        #_{:process 1 :type :ok}
        {:process 1 :type :info :f :cas :value :timed-out
         :error [#object[java.lang.Object 0x1f "a\f\b"] ##-Inf 1/2 1.5M \] \newline #"\d\""
                 #inst "2020-01-01" #:a{:b 1} #'a/b a.b$c]}
        {:process 2 :type :invoke :f :cas :value [nil 2]}
        {:process 2 :type :fail :f :cas :value [nil 2]}"#;
    let recording = registers().read(text.as_bytes()).unwrap();
    assert_eq!((recording.operations(), recording.unknown(), recording.failed()), (2, 1, 1));
}

#[test]
fn values_are_equal_as_in_clojure() {
    for (written, read, are_equal) in [
        ("{:a 1, :b #{1 2}}", "{:b #{2 1} :a 1}", true),
        ("(1 -0)", "[+1N 0]", true),
        (r#""\u0041\ud83d\ude00\n""#, "\"A😀\n\"", true),
        ("1", "1.0", false),
        ("-1", "1", false),
        (":a", "\":a\"", false),
        ("[1 2]", "#{1 2}", false),
        ("#a 1", "#b 1", false),
    ] {
        let history = [(":write", written, written), (":read", "nil", read)];
        assert_eq!(passes(&registers(), &history), are_equal, "{written} {read}");
    }
}

#[test]
fn each_data_type_accepts_only_the_right_result() {
    let (string, set) = (Reader::new(Object::String), Reader::new(Object::Set));
    for (reader, update, right, wrong) in [
        (registers(), (":cas", "[nil 1]", "[nil 1]"), "1", "nil"),
        (registers().initial("0").unwrap(), (":cas", "[0 1]", "nil"), "1", "0"),
        (registers().initial("0").unwrap(), (":delete", "nil", "nil"), "nil", "0"),
        (registers().ignore_nil_reads(true), (":put", "1", "1"), "nil", "2"),
        (string, (":append", r#""a""#, r#""a""#), r#""a""#, "nil"),
        (set, (":add", ":a", ":a"), "#{:a}", "nil"),
        (Reader::counters(), (":incr", "2", "2"), "2", "nil"),
    ] {
        assert!(passes(&reader, &[update, (":get", "nil", right)]), "{update:?}");
        assert!(!passes(&reader, &[update, (":get", "nil", wrong)]), "{update:?}");
    }
    assert!(registers().initial("1 2").is_err() && registers().initial("").is_err());
    assert!(Reader::counters().initial("1").is_err());
}

#[test]
fn errors_name_their_line() {
    let tuples = sequential(&[(":write", "[:x 1]", "[:x 1]"), (":read", "[:x nil]", "[:x 1]")]);
    for (text, expected) in [
        ("\n{:process 0\n:type", "line 2: no closing }"),
        ("\n[{:process :nemesis}\n", "line 2: no closing ]"),
        ("{:a\n\"b}\n", "line 2: no closing \""),
        ("{:a\n1]", "line 2: expected a value, not ]"),
        ("{:a \"\\q\"}", "line 1: bad escape"),
        ("{:a \"\\ud83d\"}", "line 1: bad escape"),
        ("{:a}", "line 1: the map has no value for :a"),
        ("{:a 1 :a 2}", "line 1: the map has :a twice"),
        ("\n\n7", "line 3: bad event 7: expected a map"),
        ("{:type :ok}", "line 1: missing field :process"),
        ("{:process :a}", "line 1: bad :process :a"),
        ("{:process 0 :type :begin}", "line 1: bad :type :begin"),
        ("{:process 0 :type :invoke :f :txn}", "line 1: bad :f :txn"),
        ("{:process 0 :type :invoke :f :cas :value 1}", "line 1: bad :value 1"),
        ("{:process 0 :type :ok :f :read}", "line 1: process 0 has no operation"),
        (&tuples, "line 3: bad :value [:x nil]: expected nil, unless the keys"),
    ] {
        assert!(error(text).starts_with(expected), "{text}: {}", error(text));
    }
    assert!(error(b"{:a \"\xff\"}").contains("UTF-8"));
}

#[test]
fn nesting_and_length_are_bounded() {
    for opening in ["[", "{", "#{", "#a ", "#_"] {
        assert!(error(opening.repeat(100_000)).contains("64 levels"), "{opening}");
    }
    assert!(error(format!("{{:a \"{}\"}}", "x".repeat(LONGEST_LINE))).contains("bytes in an"));
    // The limit is for one event, not for the vector of all.
    let event = format!("{{:process :nemesis :value \"{}\"}}", "x".repeat(LONGEST_LINE / 2));
    assert!(registers().read(format!("[{}]", event.repeat(3)).as_bytes()).is_ok());
}

const TOKENS: &str = "{ } [ ] ( ) # #_ #{ \" \\ \\u ; \n é 1 :process :nemesis";

proptest! {
    #[test]
    fn any_text_is_read_or_rejected(
        text in prop::collection::vec(select(Vec::from_iter(TOKENS.split(' '))), 0..20)
    ) {
        let text = text.concat();
        if let Err(Error::Line { line, .. }) = registers().read(text.as_bytes()) {
            prop_assert!(line <= text.matches('\n').count() + 1);
        }
    }

    #[test]
    fn a_history_means_the_same_as_in_json_lines(
        events in prop::collection::vec((0..3_usize, 0..2, any::<bool>(), 0..2, 0..4_usize), 0..30)
    ) {
        let (mut json, mut tuples, mut fields) = (String::new(), String::new(), String::new());
        let mut in_flight = [None; 3];
        for (process, key, is_read, value, outcome) in events {
            let (kind, (key, is_read, value)) = match in_flight[process].take() {
                Some(operation) => (["ok", "ok", "fail", "info"][outcome], operation),
                None => ("invoke", *in_flight[process].insert((key, is_read, value))),
            };
            let f = if is_read { "read" } else { "write" };
            let value = if is_read && kind != "ok" { "nil".into() } else { format!("{value}") };
            let head = format!(":process {process} :type :{kind} :f :{f}");
            tuples += &format!("{{{head} :value [{key} {value}]}}\n");
            fields += &format!("{{{head} :key {key} :value {value}}}\n");
            let head = format!(r#""process":{process},"type":"{kind}","f":"{f}","key":{key}"#);
            json += &format!("{{{head},\"value\":{}}}\n", value.replace("nil", "null"));
        }
        let summary = |recording: Recording| -> Vec<_> {
            let keys = recording.keys().iter();
            keys.map(|key| {
                let lines: Vec<_> = (0..key.len()).map(|call| key.line(call)).collect();
                (key.key().to_owned(), lines, key.check())
            })
            .collect()
        };
        let expected = summary(jsonl::read(json.as_bytes(), Object::Register).unwrap());
        let independent = registers().independent(true);
        prop_assert_eq!(&summary(independent.read(tuples.as_bytes()).unwrap()), &expected);
        prop_assert_eq!(&summary(registers().read(fields.as_bytes()).unwrap()), &expected);
    }
}
