//! The replies are those of Redis 7.2.

use crate::resp::{Protocol, encode};
use crate::transcript::{Database, args, check};

fn cities() -> Database {
    let mut database = Database::new();
    database.check("GEOADD k 13.4 52.5 berlin 11.58 48.14 munich 2.35 48.86 paris => 3");
    database
}

#[test]
fn a_position_is_stored_as_its_geohash() {
    check(
        "GEOADD k 1 2 a 180 85.05112878 b => 2
         GEOADD k NX 3 4 a => 0
         GEOHASH k a b c => ['s02equ04ve0' 'bp05b5048p0' nil]
         GEOADD k XX CH 0 0 a 0 0 c => 1
         ZSCORE k a => Double(3377699720527872.0)",
    );
}

#[test]
fn coordinates_have_up_to_seventeen_decimals() {
    let mut database = Database::new();
    database.check("GEOADD k 180 85.05112878 a => 1");
    let reply = database.run(&args("GEOPOS k a b"));
    for (protocol, expected) in [
        (Protocol::Resp2, "*2 *2 $3 180 $19 85.0511287799999991 *-1 "),
        (Protocol::Resp3, "*2 *2 ,180 ,85.0511287799999991 _ "),
    ] {
        let mut bytes = Vec::new();
        encode(&reply, protocol, &mut bytes);
        assert_eq!(String::from_utf8(bytes).unwrap().replace("\r\n", " "), expected);
    }
}

#[test]
fn a_search_selects_and_orders_by_distance() {
    cities().check(
        "GEODIST k berlin munich km => '501.8321'
         GEORADIUSBYMEMBER k berlin 600 km DESC => ['munich' 'berlin']
         GEORADIUS_RO k 13 52 inf m COUNT 1 => ['berlin']
         GEORADIUS_RO k 13 52 inf m COUNT 1 ANY => ['paris']
         GEOSEARCH k FROMMEMBER munich BYBOX 1400 200 km ASC => ['munich' 'paris']
         GEOSEARCH k FROMMEMBER paris BYRADIUS 0 m WITHDIST => [['paris' '0.0000']]",
    );
}

#[test]
fn a_search_crosses_the_antimeridian_and_the_pole() {
    check(
        "GEOADD k 179.99 0 east -179.99 0 west -90 85 north => 3
         GEORADIUS k 179.995 0 5 km ASC => ['east' 'west']
         GEORADIUS k 90 85 1200 km => ['north']",
    );
}

#[test]
fn a_stored_result_replaces_the_last_destination() {
    cities().check(
        "GEORADIUSBYMEMBER k berlin 600 km STORE unused STOREDIST list => 2
         ZRANGE list 500 510 BYSCORE => ['munich']
         GEOSEARCHSTORE list missing FROMMEMBER a BYRADIUS 1 m => 0
         EXISTS list unused => 0
         COMMAND GETKEYS GEORADIUSBYMEMBER k store 1 m STORE store ASC => ['k' 'store']",
    );
}

#[test]
fn bad_arguments_are_refused() {
    cities().check(
        "GEOADD k 0 0 a 0 86 b => ERR invalid longitude,latitude pair 0.000000,86.000000
         GEOADD k NX XX 0 0 a => ERR syntax error
         GEODIST k a b yd => ERR unsupported unit
         GEORADIUS list x x x x => WRONGTYPE
         GEORADIUS k 0 0 -1 m => ERR radius cannot be negative
         GEORADIUS k 0 0 1 m ANY => ERR the ANY argument requires COUNT
         GEORADIUS k 0 0 1 m STORE j WITHHASH => ERR STORE option in GEORADIUS
         GEORADIUS_RO k 0 0 1 m STORE j => ERR syntax error
         GEORADIUSBYMEMBER k rome 1 m => ERR could not decode
         GEOSEARCH k FROMLONLAT 0 0 BYRADIUS 1 m BYBOX 1 1 m => ERR syntax error",
    );
}
