use crate::testing::{read, shown};
use crate::{Format, ReadOptions};

fn csv(file: &str) -> Vec<(u64, String, String)> {
    shown(Format::Csv, file.as_bytes(), ReadOptions::default())
}

fn by(key: &str, value: Option<&str>) -> ReadOptions {
    let value_column = value.map(Into::into);
    ReadOptions { key_column: Some(key.into()), value_column, ..ReadOptions::default() }
}

fn from_line(from_line: u64) -> ReadOptions {
    ReadOptions { from_line, ..ReadOptions::default() }
}

fn with_columns(names: &str, options: ReadOptions) -> ReadOptions {
    ReadOptions { column_names: Some(names.split(',').map(Into::into).collect()), ..options }
}

fn csv_with(file: &str, options: ReadOptions) -> Vec<(u64, String, String)> {
    shown(Format::Csv, file.as_bytes(), options)
}

fn refusal(file: &str, options: ReadOptions) -> String {
    read(Format::Csv, file.as_bytes(), options).unwrap_err().to_string()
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
    let note = read(Format::Csv, b"a,b\n", ReadOptions::default()).unwrap().remove(0).note.unwrap();
    assert!(note.contains("--key 'a'"), "{note}");
}

#[test]
fn semicolons_tabs_and_bars_are_separators() {
    for separator in [";", "\t", "|"] {
        assert_eq!(csv(&"key;value\na;1,5 km\n".replace(';', separator)), [pair(2, "a", "1,5 km")]);
    }
    assert_eq!(csv("sep=;\r\nkey;value\r\na;b,c,d\r\n"), [pair(3, "a", "b,c,d")]);
    assert_eq!(csv_with("\"key\";\"a, b, c, value\"\n1;2", by("key", None)).len(), 1);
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
    let error =
        read(Format::Csv, b"key,value\na,b\nc,\"d\ne,f\n", ReadOptions::default()).unwrap_err();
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
    let error = read(Format::Csv, file, ReadOptions::default()).unwrap_err().to_string();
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
    let entries = read(Format::Csv, file.as_bytes(), ReadOptions::default()).unwrap();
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
        error_of("id,name,mail\n1,2,3", ReadOptions::default())
            .contains("with --key: id, name, mail")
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

#[test]
fn a_table_that_several_separators_fit_is_refused() {
    for file in [
        "apple;1,50\npear;2,10\n",
        "apple;1,50;kg\npear;2,10;kg\n",
        "Prices, March\nShop, North\napple;1,50\n",
    ] {
        let error = refusal(file, ReadOptions::default());
        assert!(error.contains("',' or ';'; name it with --separator"), "{file}: {error}");
    }
    let options = ReadOptions { separator: Some(";".parse().unwrap()), ..ReadOptions::default() };
    assert_eq!(csv_with("apple;1,50", options), [pair(1, "apple", "1,50")]);
    assert_eq!(csv("a,\"1;2\""), [pair(1, "a", "1;2")]);
    assert_eq!(csv("a,1\nb,2\nc,3;4")[2], pair(3, "c", "3;4"));
    assert!(refusal("a:1\nb:2", ReadOptions::default()).contains("--separator"));
}

#[test]
fn a_title_is_skipped_only_if_it_cannot_be_an_entry() {
    assert_eq!(csv("Prices, March\nkey;value\napple;1,50"), [pair(3, "apple", "1,50")]);
    for file in ["Exported,2026\nvalue,key\n1,a", "Prices,\n\na,1", "Prices, March\n\na,1"] {
        assert!(refusal(file, ReadOptions::default()).contains("--from-line 2"), "{file}");
        assert_eq!(csv_with(file, from_line(2)), [pair(3, "a", "1")]);
    }
    assert_eq!(csv("a,1\nkey,secret"), [pair(1, "a", "1"), pair(2, "key", "secret")]);
}

#[test]
fn a_resumed_import_finds_a_header_below_a_long_title() {
    let file = format!("{}value;key\n{}2;b\n", "Shop;North\n".repeat(15), "1;a\n".repeat(20_000));
    assert_eq!(csv_with(&file, from_line(20_017)), [pair(20_017, "b", "2")]);
}

#[test]
fn spaces_around_separators_are_stripped_outside_quotes() {
    assert_eq!(csv("key ; value\na ; 1 "), [pair(2, "a", "1")]);
    assert_eq!(csv("key  | value\n\"a \" | \" 1|2\" \r\n"), [pair(2, "a ", " 1|2")]);
    assert_eq!(csv("a , 1\nb , 2"), [pair(1, "a", "1"), pair(2, "b", "2")]);
    assert_eq!(csv("key, value\na, \"1, 2\""), [pair(2, "a", "1, 2")]);
}

#[test]
fn joined_files_are_read_as_one_unless_their_columns_differ() {
    let file = "key,value\na,1\n\u{feff}\"key\",value\n\u{feff}b,2\n";
    assert_eq!(csv(file), [pair(2, "a", "1"), pair(4, "b", "2")]);
    assert!(refusal("key,value\na,1\nvalue,key\n2,b", from_line(4)).contains("line 3 is a header"));
}

#[test]
fn data_that_the_parser_would_drop_is_reported() {
    assert!(csv("key,value\na,\"Hello\" she said")[0].2.contains("follows a closing quote"));
    assert_eq!(csv("key,value\na,\"1\" \"\nb,2")[1], pair(3, "b", "2"));
    assert!(csv("key,value,\na,1,50")[0].2.contains("3 cells, but there are 2 columns"));
}

#[test]
fn the_options_name_the_columns_of_a_table_without_a_header() {
    let options = || with_columns("id,,price", by("id", None));
    assert_eq!(csv_with("7;x;1,50", options()), [pair(1, "7", r#"{"price":"1,50"}"#)]);
    assert!(refusal("7,1", options()).contains("--columns has 3 names, but line 1 has 2 cells"));
    let options = || with_columns("id,name", by("id", Some("name")));
    assert_eq!(csv_with("ID,Name\n7,Ada", options()), [pair(2, "7", "Ada")]);
    assert!(refusal("7,Ada", with_columns("id,name", from_line(1))).contains("--key"));
    assert!(refusal("7,Ada,London", ReadOptions::default()).contains("--columns"));
}

#[test]
fn a_key_template_combines_columns() {
    let file = "user,article,count\nada,tea,2\n,,3\n";
    let found = csv_with(file, by("{user}/{Article}", None));
    assert_eq!(found, [pair(2, "ada/tea", r#"{"count":"2"}"#), pair(3, "-", "the key is empty")]);
    assert_eq!(csv_with(file, by("cart:{{{user}}}", Some("count")))[0], pair(2, "cart:{ada}", "2"));
    assert_eq!(csv_with("{id},n\n7,1", by("{id}", Some("n"))), [pair(2, "7", "1")]);
    assert!(refusal(file, by("{user}/{item}", None)).contains("no column is called `item`"));
    for template in ["{user", "user}", "{{user}}"] {
        assert!(refusal(file, by(template, None)).contains("template"), "{template}");
    }
}

#[test]
fn quotes_that_are_escaped_with_backslashes_are_refused_in_csv() {
    for cell in [r#"{\"tea\": 1}"#, r#""{\"tea\": 1, \"milk\": 2}""#, r#""5\" pipe, long""#] {
        let error = refusal(&format!("key,value\na,1\nb,{cell}\n"), ReadOptions::default());
        assert!(error.contains("line 3") && error.contains("--format cqlsh"), "{error}");
    }
    let late = format!("key,value\n{}b,5\\\"\n", "a,1\n".repeat(20_000));
    assert!(csv(&late)[20_000].2.contains("--format cqlsh"));
    let literal = ReadOptions { no_escapes: true, ..ReadOptions::default() };
    assert_eq!(csv_with(r#"a,5\""#, literal), [pair(1, "a", r#"5\""#)]);
    let file = "key,value\na,\"C:\\\"\nb,\"\"\"\\\"\"x\"\"\"\n";
    assert_eq!(csv(file), [pair(2, "a", r"C:\"), pair(3, "b", r#""\"x""#)]);
}

#[test]
fn both_layers_of_the_escapes_of_cqlsh_are_decoded() {
    for (cell, value) in [
        (r#"{\"tea\": 1}"#, r#"{"tea": 1}"#),
        (r#""{\"a\": 1, \"b\": \"\\\\\"\"}""#, r#"{"a": 1, "b": "\""}"#),
        (r"C:\\\\new\\nline\\x00\\xa0", "C:\\new\nline\0\u{a0}"),
        ("", ""),
    ] {
        let file = format!("key,value\r\na,{cell}\r\nb,2\r\n");
        let found = shown(Format::Cqlsh, file.as_bytes(), ReadOptions::default());
        assert_eq!(found, [pair(2, "a", value), pair(3, "b", "2")]);
    }
    for of_old_python in [r#"a,"two\nlines""#, r#"a,"C:\\new""#] {
        let error = read(Format::Cqlsh, of_old_python.as_bytes(), ReadOptions::default());
        assert!(error.unwrap_err().to_string().contains("Python 3.10"));
    }
}

#[test]
fn a_first_row_of_two_words_is_neither_stored_nor_skipped_without_a_flag() {
    for file in ["id,name\n7,Ada", "Country,Price (EUR)\nPeru,Lima"] {
        let error = refusal(file, ReadOptions::default());
        assert!(error.contains("line 1 may be a header or an entry"), "{error}");
    }
    assert_eq!(csv_with("id,name\n7,Ada", by("id", Some("name"))), [pair(2, "7", "Ada")]);
    assert_eq!(csv_with("id,name\n7,Ada", from_line(2)), [pair(2, "7", "Ada")]);
    let as_pairs = with_columns("key,value", ReadOptions::default());
    assert_eq!(csv_with("apple,red", as_pairs), [pair(1, "apple", "red")]);
}
