use proptest::prelude::*;

use super::*;

fn add(first: &str, second: &str) -> Option<Bytes> {
    Decimal::parse(first.as_bytes()).unwrap().add(&Decimal::parse(second.as_bytes()).unwrap())
}

/// The sums are those of Redis 7.0 on x86-64.
#[test]
fn sums_have_the_digits_of_a_long_double() {
    for (first, second, sum) in [
        ("0.1", "0.2", "0.3"),
        ("10.5", "0.1", "10.6"),
        ("1000", "0.1", "1000.09999999999999998"),
        ("5.0e3", "+2E2", "5200"),
        ("-.5", "1.", "0.5"),
        ("0x1.8p1", "-0XA", "-7"),
        ("1", "-1", "0"),
        ("-1e-18", "0e99999999999999999999", "0"),
        ("1e-17", "1e-4940", "0.00000000000000001"),
        ("18446744073709551615", "0.5", "18446744073709551616"),
        ("18446744073709551616", "1", "18446744073709551616"),
        ("18446744073709551617.0000000000000000000000001", "0", "18446744073709551618"),
        ("1e30", "0", "1000000000000000000024696061952"),
    ] {
        assert_eq!(add(first, second).unwrap(), sum, "{first} + {second}");
    }
}

#[test]
fn only_numbers_in_range_are_parsed() {
    let long = "0".repeat(MAX_TEXT_BYTES + 1);
    for text in ["", ".", "-", " 1", "1 ", "1e", "e1", "1.2.3", "--1", "0x", "nan", &long] {
        assert_eq!(Decimal::parse(text.as_bytes()), None, "{text}");
    }
    for text in ["1.2e4932", "1e-4951", "1e99999999999999999999", "1e-99999999999999999999"] {
        assert_eq!(Decimal::parse(text.as_bytes()), None, "{text}");
    }
}

#[test]
fn a_sum_must_be_finite() {
    assert_eq!(add("1e4932", "0").unwrap().len(), 4933);
    assert_eq!(add("1e4932", "1e4932"), None);
    assert_eq!(add("inf", "-Infinity"), None);
}

proptest! {
    #[test]
    fn integers_add_exactly(first in -1_i64 << 62..1 << 62, second in -1_i64 << 62..1 << 62) {
        let sum = add(&first.to_string(), &second.to_string()).unwrap();
        prop_assert_eq!(sum, (first + second).to_string());
    }

    #[test]
    fn the_exact_digits_of_a_double_are_kept(number in prop::num::f64::NORMAL) {
        let expected = format!("{number:.17}");
        let expected = expected.trim_end_matches('0').trim_end_matches('.');
        let sum = add(&format!("{number:.1100}"), "0").unwrap();
        prop_assert_eq!(sum, if expected == "-0" { "0" } else { expected });
    }
}
