//! Gives an auditor read access to the invoices for one day, and checks some requests.

use kvorum_auth::{Access, Change, Circumstances, RateLimits, Rights, Security, Token};

const HOUR: u64 = 3_600_000;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let start = 1_800_000_000_000;
    let token = Token::from_random([1; 32]); // Real tokens need random bytes.
    let create = Change::CreateUser {
        name: "auditor".into(),
        rights: Rights::default().with_grant(Access::Read, "invoices-*".parse()?),
        limits: RateLimits::new(None, None),
        token: Some(token.record(start, Some(start + 24 * HOUR))),
    };
    let security = Security::default().apply(&create, Circumstances::new(start, false))?;

    for (hour, access, keyspace) in [
        (1, Access::Read, "invoices-2025"),
        (2, Access::Write, "invoices-2025"),
        (3, Access::Read, "salaries"),
        (25, Access::Read, "invoices-2025"),
    ] {
        let verdict = match security.authenticate(&token, start + hour * HOUR) {
            Ok((user, _)) if user.rights().allows(access, keyspace) => "allowed",
            Ok(_) => "forbidden",
            Err(_) => "not authenticated",
        };
        println!("hour {hour}, {access:?} {keyspace}: {verdict}");
    }
    Ok(())
}
