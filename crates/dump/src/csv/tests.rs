use crate::Format;
use crate::csv::Columns;
use crate::testing::{read, shown};

fn csv(file: &str) -> Vec<(u64, String, String)> {
    shown(Format::Csv, file.as_bytes(), Columns::default())
}

fn by(key: &str, value: Option<&str>) -> Columns {
    Columns { key: Some(key.into()), value: value.map(Into::into) }
}

fn pair(line: u64, key: &str, value: &str) -> (u64, String, String) {
    (line, key.into(), value.into())
}

#[test]
fn a_header_names_key_and_value_in_any_letter_case_and_order() {
    for header in ["key,value", "KEY,Value", "\"key\", value "] {
        assert_eq!(csv(&format!("{header}\na,b\n")), [pair(2, "a", "b")]);
    }
    assert_eq!(csv("value,key\nb,a"), [pair(2, "a", "b")]);
}

#[test]
fn two_columns_without_a_header_are_key_and_value() {
    assert_eq!(csv("a,b\nc,\n"), [pair(1, "a", "b"), pair(2, "c", "")]);
    let note = read(Format::Csv, b"a,b\n", Columns::default()).unwrap().remove(0).note.unwrap();
    assert!(note.contains("--key 'a'"), "{note}");
}

#[test]
fn semicolons_tabs_and_bars_are_separators() {
    for separator in [";", "\t", "|"] {
        assert_eq!(csv(&"key;value\na;1,5 km\n".replace(';', separator)), [pair(2, "a", "1,5 km")]);
    }
    assert_eq!(csv("sep=;\r\nkey;value\r\na;b,c,d\r\n"), [pair(3, "a", "b,c,d")]);
    assert_eq!(csv("\"key\";\"a, b, c, value\"\n1;2").len(), 1);
}

#[test]
fn a_space_after_every_separator_is_stripped() {
    assert_eq!(
        csv("key, value\na, b\nc, \"d \"\"e\"\"\"\nf,  g"),
        [pair(2, "a", "b"), pair(3, "c", "d \"e\""), pair(4, "f", " g")]
    );
    assert_eq!(csv("key,value\na, b"), [pair(2, "a", " b")], "here the space is data");
}

#[test]
fn a_quoted_cell_holds_line_breaks_separators_and_quotes_and_lines_are_still_counted() {
    let file = "key,value\r\n\r\na,\"1\r\n2, \"\"3\"\"\"\r\nb,5\" pipe\r\n";
    assert_eq!(csv(file), [pair(3, "a", "1\r\n2, \"3\""), pair(5, "b", "5\" pipe")]);
    let long = format!("key,value\na,\"{}\"\nb,c\n", "line\n".repeat(10_000));
    assert_eq!(csv(&long)[1], pair(10_003, "b", "c"));
}

#[test]
fn a_quote_that_is_not_closed_names_its_line() {
    let error = read(Format::Csv, b"key,value\na,b\nc,\"d\ne,f\n", Columns::default()).unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::InvalidData);
    let error = error.to_string();
    assert!(error.contains("starts on line 3") && error.contains("quote"), "{error}");
}

#[test]
fn other_columns_become_one_object_of_strings() {
    let file = "id,name,zip\n1,\"Ada \"\"L\"\"\",01234\n";
    assert_eq!(
        shown(Format::Csv, file.as_bytes(), by("ID", None)),
        [pair(2, "1", r#"{"name":"Ada \"L\"","zip":"01234"}"#)]
    );
    assert_eq!(shown(Format::Csv, file.as_bytes(), by("id", Some("zip"))), [pair(2, "1", "01234")]);
    let entries = read(Format::Csv, file.as_bytes(), by("id", Some("zip"))).unwrap();
    assert_eq!(entries[0].note.as_deref(), Some("these columns are not imported: name"));
}

#[test]
fn columns_are_left_out_only_if_the_value_column_is_named() {
    let file = b"key,value,ttl\na,b,60";
    let error = read(Format::Csv, file, Columns::default()).unwrap_err().to_string();
    assert!(error.starts_with("these columns would be lost: ttl;"), "{error}");
    assert_eq!(shown(Format::Csv, file, by("key", Some("value"))), [pair(2, "a", "b")]);
}

#[test]
fn title_rows_and_empty_rows_are_skipped() {
    let file = "Customers 2026;;\n;;\nid;name;\n1;Ada;\n;;\n2;Bob;\n";
    let found = shown(Format::Csv, file.as_bytes(), by("id", Some("name")));
    assert_eq!(found, [pair(4, "1", "Ada"), pair(6, "2", "Bob")]);
    assert_eq!(csv("Report\n\nkey,value\na,b"), [pair(4, "a", "b")]);
}

#[test]
fn a_column_may_hold_the_expiry() {
    let file = "key,value,Expires at\na,1,2100-01-01T00:00:00Z\nb,2,\nc,3,never\nd,4,4102444800\n";
    let entries = read(Format::Csv, file.as_bytes(), Columns::default()).unwrap();
    let ends: Vec<_> = entries
        .iter()
        .map(|entry| entry.record.as_ref().map(|pair| pair.values[0].expiry))
        .collect();
    use super::Expiry::{At, Never, Unspecified};
    assert_eq!(ends[..3], [Ok(At(4_102_444_800_000)), Ok(Unspecified), Ok(Never)]);
    assert!(ends[3].as_ref().unwrap_err().0.contains("February 1970"));
}

#[test]
fn a_row_that_does_not_match_the_header_is_reported() {
    let message = |row: &str| csv(&format!("key,value\n{row}\n")).remove(0).2;
    assert!(message("a,b,c").contains("3 cells, but there are 2 columns"));
    assert!(message("a").contains("1 cells"));
    assert!(message(",b").contains("key is empty"));
    assert_eq!(message("a,b,,"), "b");
}

#[test]
fn a_column_error_lists_the_available_columns() {
    let error_of =
        |file: &str, columns| read(Format::Csv, file.as_bytes(), columns).unwrap_err().to_string();
    assert!(
        error_of("id,name,mail\n1,2,3", Columns::default()).contains("with --key: id, name, mail")
    );
    assert!(error_of("id,name\n1,2", by("nr", None)).contains("`nr`; line 1 has: id, name"));
    assert!(
        error_of("id,name\n1,2", by("id", Some("x"))).contains("`x`; the header has: id, name")
    );
    assert!(error_of("id,a,a\n1,2,3", by("id", None)).contains("two columns are called `a`"));
    assert_eq!(csv(""), []);
}

#[test]
fn a_row_of_totals_is_noted_once_and_stored() {
    for total in ["Total,3", "\"GRAND TOTAL:\",3", "3,Sum"] {
        let file = format!("name,id\na,1\ntotal:7,2\n{total}\n{total}\n");
        let entries = read(Format::Csv, file.as_bytes(), by("id", None)).unwrap();
        let notes: Vec<_> = entries.iter().map(|entry| entry.note.as_deref()).collect();
        assert_eq!(notes, [None, None, Some(super::TOTAL_NOTE), None], "{total}");
        assert!(entries[2].record.is_ok());
    }
}
