//! Decides what to do with each file of a synchronised folder, from clocks that are stored as JSON.

use kvorum_vclock::VClock;
use std::cmp::Ordering;

/// A file's name, its clock on this laptop, and its clock on the server.
const FILES: [(&str, &str, &str); 4] = [
    ("cv.pdf", r#"[["laptop",1]]"#, r#"[["laptop",1]]"#),
    ("notes.txt", r#"[["laptop",3]]"#, r#"[["laptop",2]]"#),
    ("photo.jpg", "[]", r#"[["phone",1]]"#),
    ("todo.txt", r#"[["laptop",2]]"#, r#"[["laptop",1],["phone",4]]"#),
];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    for (name, local, remote) in FILES {
        let mut local: VClock<String> = serde_json::from_str(local)?;
        let remote: VClock<String> = serde_json::from_str(remote)?;
        match local.partial_cmp(&remote) {
            Some(Ordering::Equal) => println!("{name}: up to date"),
            Some(Ordering::Greater) => println!("{name}: upload"),
            Some(Ordering::Less) => println!("{name}: download"),
            None => {
                local.merge(&remote);
                local.increment("laptop".to_owned())?;
                println!("{name}: conflict, resolved as {}", serde_json::to_string(&local)?);
            }
        }
    }
    Ok(())
}
