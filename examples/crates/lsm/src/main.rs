//! Keeps a queue of jobs on disk, and continues it in order after a restart.

use kvorum_lsm::{Db, Options};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

fn push(db: &Db, job: &str) -> Result<()> {
    let number = match db.last()? {
        Some((key, _)) => u64::from_be_bytes(key[..].try_into()?) + 1,
        None => 0,
    };
    Ok(db.put(number.to_be_bytes(), job)?)
}

fn main() -> Result<()> {
    let db = Db::open("jobs", Options::default())?;
    push(&db, "resize the photo")?;
    push(&db, "send the invoice")?;
    db.close()?;

    let db = Db::open("jobs", Options::default())?;
    push(&db, "empty the bin")?;
    while let Some((key, job)) = db.first()? {
        println!("{}", String::from_utf8(job)?);
        db.delete(key)?;
    }
    Ok(db.close()?)
}
