//! Joins the customer lists that several programs have exported, each in its own encoding.

use kvorum_textfile::{Encoding, TextFile};
use std::io::BufRead;
use std::path::Path;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let utf16 = "\u{feff}Łukasz\r\n".encode_utf16().flat_map(u16::to_be_bytes).collect();
    let exports: [(&str, Vec<u8>, Encoding); 4] = [
        ("excel.csv", "\u{feff}Zoë\r\nJosé\r\n".into(), Encoding::Detect),
        ("notepad.txt", utf16, Encoding::Detect),
        ("tokyo.txt", b"\x93\x63\x92\x86\n".into(), "shift_jis".parse()?),
        ("damaged.txt", b"\xff\xfe\x00\xd8a\0".into(), Encoding::Detect),
    ];
    for (name, bytes, encoding) in exports {
        std::fs::write(name, bytes)?;
        let lines = TextFile::open(Path::new(name), encoding)?.lines();
        match lines.collect::<Result<Vec<_>, _>>() {
            Ok(customers) => println!("{name}: {}", customers.join(", ")),
            Err(_) => println!("{name}: unreadable"),
        }
    }
    Ok(())
}
