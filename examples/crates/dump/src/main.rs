//! Turns two columns of a price list in CSV into TSV, and names the lines that are broken.

use kvorum_dump::{Format, OutputFormat, ReadOptions, Reader};

const PRICES: &str = r#"name,sku,price
"Tea, green",A1,4.50
Coffee
Cocoa,C3,12.00
"#;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut options = ReadOptions::default();
    options.format = Some(Format::Csv);
    options.key_column = Some("sku".into());
    options.value_column = Some("price".into());

    let mut tsv = Vec::new();
    for entry in Reader::new(PRICES.as_bytes(), options)? {
        let entry = entry?;
        match entry.record {
            Ok(record) => _ = OutputFormat::Tsv.write(&record, &mut tsv),
            Err(_) => println!("skipped line {}", entry.line),
        }
    }
    print!("{}", String::from_utf8(tsv)?);
    Ok(())
}
