//! The text of `kvctl keyspace`.

mod consequences;
pub mod convert;
pub mod ranges;
pub mod replication;

use std::time::Duration;

use kvorum_cli::internal::{Align, Cell, Table, exact_duration, exact_size, quoted};
use kvorum_cli::{Failure, one_line};
use kvorum_client::{Consistency, Error, Keyspace, Level};

/// A row for each keyspace.
pub fn table(keyspaces: &[Keyspace]) -> String {
    let mut table = Table::new([
        ("NAME", Align::Left),
        ("ID", Align::Right),
        ("MODE", Align::Left),
        ("REPLICATION", Align::Left),
        ("READ", Align::Left),
        ("WRITE", Align::Left),
        ("MIN R", Align::Right),
        ("MIN W", Align::Right),
        ("TTL", Align::Left),
        ("CONSISTENCY", Align::Left),
        ("SIZE LIMIT", Align::Left),
        ("PLACEMENT", Align::Left),
    ]);
    for keyspace in keyspaces {
        table.row([
            Cell::from(&keyspace.name),
            Cell::from(keyspace.id),
            Cell::from(&keyspace.mode),
            Cell::from(&keyspace.replication),
            Cell::from(level(keyspace.read)),
            Cell::from(level(keyspace.write)),
            Cell::from(keyspace.min_read),
            Cell::from(keyspace.min_write),
            Cell::from(ttl_text(keyspace.ttl)),
            Cell::from(consistency_text(keyspace.consistency)),
            Cell::from(exact_size(keyspace.max_pair_bytes.into())),
            Cell::from(&keyspace.placement),
        ]);
    }
    table.render(false)
}

/// The settings of one keyspace, one per line.
pub fn lines(keyspace: &Keyspace) -> String {
    let mut text = format!(
        "name         {}\nid           {}\nmode         {}\nreplication  {}\nread         \
         {}\nwrite        {}\nmin r        {}\nmin w        {}\nttl          {}\nconsistency  {}\n\
         size limit   {}\nplacement    {}\n",
        one_line(&keyspace.name),
        keyspace.id,
        one_line(&keyspace.mode),
        one_line(&keyspace.replication),
        level(keyspace.read),
        level(keyspace.write),
        keyspace.min_read,
        keyspace.min_write,
        ttl_text(keyspace.ttl),
        consistency_text(keyspace.consistency),
        exact_size(keyspace.max_pair_bytes.into()),
        keyspace.placement,
    );
    if keyspace.has_own_replication() {
        text += &format!("pool         {}\n", keyspace.pool);
    }
    if !keyspace.ranges.is_empty() {
        text += &format!("ranges       {}\n", keyspace.ranges.len());
    }
    match keyspace.split_size_bytes {
        None => {}
        Some(0) => text += "split size   off\n",
        Some(bytes) => text += &format!("split size   {}\n", exact_size(bytes)),
    }
    let cache = &keyspace.cache;
    let eviction = cache.eviction.as_deref().unwrap_or("none");
    if cache.max_size_bytes > Some(0) || eviction != "none" {
        let limit =
            cache.max_size_bytes.filter(|bytes| *bytes > 0).map_or("none".into(), exact_size);
        text += &format!("max size     {limit}\neviction     {}\n", one_line(eviction));
    }
    if let Some(bytes) = cache.max_value_bytes.filter(|bytes| *bytes > 0) {
        text += &format!("max value    {}\n", exact_size(bytes.into()));
    }
    if let Some(flags) = &keyspace.notifications
        && !flags.is_empty()
    {
        text += &format!("notify       {}\n", one_line(flags));
    }
    if keyspace.is_protected {
        text += "protected    yes\n";
    }
    text
}

/// Confirms a truncation, and names the nodes that have not.
pub fn truncated(name: &str, unconfirmed: &[String]) -> String {
    let mut text = format!("truncated {}\n", one_line(name));
    if !unconfirmed.is_empty() {
        text += &format!(
            "not confirmed by {}; a node discards its data as soon as it reaches another node\n",
            one_line(&unconfirmed.join(", "))
        );
    }
    text
}

/// Explains why the action `verb` failed on the keyspace `name`.
pub fn failure(verb: &str, name: &str, error: &Error) -> Failure {
    match (Failure::of(&format!("{verb} keyspace {}", quoted(name.as_bytes())), error), error) {
        (Failure::Said(exit, message), Error::Indeterminate { .. }) => {
            Failure::new(exit, format!("{message}; see kvctl keyspace list before you try again"))
        }
        (failure, _) => failure,
    }
}

fn level(level: Option<Level>) -> String {
    level.map_or_else(|| "default".to_owned(), |level| level.to_string())
}

fn consistency_text(consistency: Option<Consistency>) -> String {
    consistency.map_or("default".to_owned(), |kind| kind.to_string())
}

fn ttl_text(ttl: Option<Duration>) -> String {
    ttl.map_or_else(|| "none".to_owned(), exact_duration)
}

#[cfg(test)]
mod tests {
    use kvorum_client::Keyspaces;

    use super::*;

    fn carts() -> Keyspace {
        let mut carts = Keyspace::default();
        carts.name = "carts".into();
        carts.id = 2;
        carts.mode = "causal".into();
        carts.replication = "3".into();
        carts.write = Some(Level::All);
        carts.min_read = 1;
        carts.min_write = 2;
        carts.ttl = Some(Duration::from_secs(5400));
        carts.consistency = Some(Consistency::Strict);
        carts
    }

    fn limited(mut keyspace: Keyspace, bytes: u32) -> Keyspace {
        keyspace.max_pair_bytes = bytes;
        keyspace
    }

    #[test]
    fn json_shape_is_stable() {
        let all = Keyspaces { keyspaces: vec![limited(carts(), 2048)], version: 4 };
        let carts = concat!(
            r#"{"name":"carts","id":2,"mode":"causal","replication":"3","read":null,"#,
            r#""write":"all","min_read":1,"min_write":2,"ttl_ms":5400000,"consistency":"strict","#,
            r#""max_pair_bytes":2048,"placement":"key","partition":null}"#
        );
        let text = serde_json::to_string(&all).unwrap();
        assert_eq!(text, format!(r#"{{"keyspaces":[{carts}],"version":4}}"#));
    }

    #[test]
    fn text_output_is_aligned() {
        let mut plain = carts();
        plain.name = "default".into();
        plain.id = 1;
        plain.mode = "lww".into();
        (plain.write, plain.ttl, plain.consistency) = (None, None, None);
        let text = table(&[limited(plain, 10 << 10), limited(carts(), 1 << 20)]);
        let expected = concat!(
            "NAME     ID  MODE    REPLICATION  READ     WRITE    MIN R  MIN W  TTL     \
             CONSISTENCY  SIZE LIMIT  PLACEMENT\n",
            "default   1  lww     3            default  default      1      2  none    \
             default      10KiB       key\n",
            "carts     2  causal  3            default  all          1      2  1h 30m  \
             strict       1MiB        key\n",
        );
        assert_eq!(text, expected);
        assert!(
            lines(&limited(carts(), 2000))
                .ends_with("1h 30m\nconsistency  strict\nsize limit   2kB\nplacement    key\n")
        );
    }
}
