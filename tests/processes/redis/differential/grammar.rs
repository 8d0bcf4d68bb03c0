//! The templates from which commands are generated.
//!
//! `|` separates alternatives. `$name` expands a rule, and the suffixes `?`, `*` and `+` repeat it
//! as in a regular expression. In other words `%xx` is a byte, and `''` is the empty string.

/// Commands by group. A seed prefers one group, so that its commands see each other's effects.
pub(super) const GROUPS: [&str; 9] =
    [STRINGS, BITMAPS, KEYS, HASHES, LISTS, SETS, SORTED_SETS, GEO, SCRIPTS];

/// Further groups, for databases with a journal.
pub(super) const JOURNAL_GROUPS: &[&str] = &[SEVERAL_KEYS, STREAMS, CONSUMERS, HYPERLOGLOGS];

/// With placement `tag`, all the keys below get this prefix.
pub(super) const TAG: &str = "{t}";
pub(super) const KEY_NAMES: &str =
    "s1 | s2 | h1 | h2 | l1 | l2 | t1 | t2 | z1 | z2 | other | k%00%ff%0d%0a";
pub(super) const STREAM_KEYS: [&str; 2] = ["x1", "x2"];
/// No other commands name these, because the bytes of a HyperLogLog may differ.
pub(super) const HYPERLOGLOG_KEYS: [&str; 2] = ["p1", "p2"];
/// These have few members, because Redis reorders ties when it takes a `COUNT` of more than six.
pub(super) const GEO_KEYS: [&str; 2] = ["g1", "g2"];

/// The commands with which every seed starts.
pub(super) const SETUP: &str = "
    FLUSHALL | SCRIPT FLUSH
  | SET s1 $value | SET s2 $integer | HSET h1 $fields $fields | HSET h2 $fields
  | RPUSH l1 $member+ $member+ $member+ | RPUSH l2 $member+ | SADD t1 $member+ $member+ $member+
  | SADD t2 $member+ $member+ | ZADD z1 $scored+ $scored+ $scored+ | ZADD z2 $scored+ $scored+
  | GEOADD g1 $located+ $located+ $located+ | GEOADD g2 $located+";
pub(super) const JOURNAL_SETUP: &str = "
    XADD x1 1-1 $fields | XADD x1 1-2 $fields | XGROUP CREATE x1 g 0
  | XGROUP CREATE x2 g 0 MKSTREAM";

const STRINGS: &str = "
    GET $s | SET $s $value | SET $s $value $set_option+ | SET $s $value $set_option+
  | SETEX $s $ttl $value | PSETEX $s $ttl $value | SETNX $s $value | GETSET $s $value | GETDEL $s
  | GETEX $s $getex_option* | MGET $key+ | MSET $string_pair+ | MSETNX $string_pair+
  | APPEND $s $value | STRLEN $s | GETRANGE $s $index $index | SUBSTR $s $index $index
  | SETRANGE $s $index $value | SET $s $integer | INCR $s | DECR $s | INCRBY $s $integer
  | DECRBY $s $integer | INCRBYFLOAT $s $increment | LCS $s $s $lcs_option*";

const BITMAPS: &str = "
    SETBIT $s $offset $bit | SETBIT $s $offset 1 | GETBIT $s $offset | BITCOUNT $s
  | BITCOUNT $s $index $index $unit? | BITPOS $s $bit $index? | BITPOS $s $bit $index $index $unit?
  | BITOP $bit_operation $s $s+ | BITOP NOT $s $s | BITFIELD $s $bitfield* $bitfield*
  | BITFIELD $s $bitfield+ | BITFIELD_RO $s GET $width $field_offset $bitfield? | SET $s $value";

const KEYS: &str = "
    DEL $key+ | UNLINK $key+ | EXISTS $key+ | TOUCH $key+ | TYPE $key | RENAME $key $key
  | RENAMENX $key $key | COPY $key $key $copy_option* | EXPIRE $key $ttl $expire_option*
  | PEXPIRE $key $ttl $expire_option* | EXPIREAT $key $seconds $expire_option*
  | PEXPIREAT $key $milliseconds $expire_option* | PERSIST $key | TTL $key | PTTL $key
  | EXPIRETIME $key | PEXPIRETIME $key | KEYS $pattern | SCAN 0 $scan_option* $type_option?
  | RANDOMKEY | DBSIZE | MEMORY USAGE $key $samples? | SET $s $value | SADD $t $member
  | RPUSH $l $member | SET $s $value EX $ttl | NOSUCH $member*";

const HASHES: &str = "
    HSET $h $fields | HMSET $h $fields | HSETNX $h $member $value | HGET $h $member
  | HMGET $h $member+ | HDEL $h $member+ | HEXISTS $h $member | HSTRLEN $h $member | HLEN $h
  | HKEYS $h | HVALS $h | HGETALL $h | HINCRBY $h $member $integer
  | HINCRBYFLOAT $h $member $increment | HRANDFIELD $h $index? | HRANDFIELD $h $index WITHVALUES
  | HSCAN $h $cursor $scan_option*";

const LISTS: &str = "
    LPUSH $l $member+ | RPUSH $l $member+ | RPUSH $l a $member a $member | LPUSHX $l $member+
  | RPUSHX $l $member+ | LPOP $l $count? | RPOP $l $count? | LLEN $l | LINDEX $l $index
  | LSET $l $index $member | LRANGE $l $index $index | LTRIM $l $index $index
  | LREM $l $index $member | LINSERT $l $side $member $member | LPOS $l $member $lpos_option*
  | LPOS $l a $lpos_option+ | LMOVE $same_lists $end $end | RPOPLPUSH $same_lists
  | LMPOP 1 $l $end $count_option? | LMPOP 2 $same_lists $end $count_option*";

const SETS: &str = "
    SADD $t $member+ | SADD $t $member+ $member+ | SREM $t $member+ | SCARD $t | SMEMBERS $t
  | SISMEMBER $t $member | SMISMEMBER $t $member+ | SPOP $t $count? | SRANDMEMBER $t $index?
  | SMOVE t1 t1 $member | SSCAN $t 0 $scan_option* | SUNION $t+ | SINTER $t+ | SDIFF $t+
  | SUNIONSTORE $t $t+ | SINTERSTORE $t $t+ | SDIFFSTORE $t $t+ | SINTERCARD 1 $t $limit*
  | SINTERCARD 2 $t $t $limit?";

const SORTED_SETS: &str = "
    ZADD $z $scored+ | ZADD $z $scored+ $scored+ | ZADD $z $zadd_option+ $scored+
  | ZADD $z $zadd_option? INCR $scored | ZADD $z $zadd_option CH $scored+ | ZINCRBY $z $scored
  | ZREM $z $member+ | ZCARD $z | ZSCORE $z $member | ZMSCORE $z $member+ | ZRANK $z $member
  | ZREVRANK $z $member | ZCOUNT $z $min $max | ZLEXCOUNT $z $first $last
  | ZRANGE $z $range $withscores? | ZRANGE $z $range $range_option* | ZRANGESTORE $z $z $range
  | ZREVRANGE $z $index $index $range_option? | ZRANGEBYSCORE $z $min $max $range_option*
  | ZREVRANGEBYSCORE $z $max $min $range_option* | ZRANGEBYLEX $z $first $last $range_option?
  | ZREVRANGEBYLEX $z $last $first $range_option? | ZREMRANGEBYRANK $z $index $index
  | ZREMRANGEBYSCORE $z $min $max | ZREMRANGEBYLEX $z $first $last | ZPOPMIN $z $count?
  | ZPOPMAX $z $count? | ZMPOP 1 $z $extreme $count_option? | ZRANDMEMBER $z $index?
  | ZRANDMEMBER $z $index WITHSCORES | ZSCAN $z $cursor $scan_option*
  | ZUNION $weighted $withscores? | ZINTER $weighted $withscores? | ZDIFF $inputs $withscores?
  | ZUNIONSTORE $z $weighted | ZINTERSTORE $z $weighted | ZDIFFSTORE $z $inputs
  | ZINTERCARD $inputs $limit? | ZRANK $z $member WITHSCORE | ZREVRANK $z $member WITHSCORE";

const GEO: &str = "
    GEOADD $g $located+ | GEOADD $g $zadd_option* $located+ | GEOPOS $g $place* | GEOHASH $g $place*
  | GEODIST $g $place $place $length_unit? | GEORADIUS $g $point $radius $geo_option*
  | GEORADIUS $g $point $radius $geo_order* $geo_store+
  | GEORADIUS_RO $g $point $radius $geo_option* | GEORADIUSBYMEMBER $g $place $radius $geo_option*
  | GEORADIUSBYMEMBER $g $place $radius $geo_order* $geo_store
  | GEORADIUSBYMEMBER_RO $g $place $radius $geo_option* | GEOSEARCH $g $centre $shape $geo_option*
  | GEOSEARCH $g $shape* $geo_option+ $centre* | GEOSEARCHSTORE g2 $g $centre $shape $geo_option?
  | GEOSEARCHSTORE $z $g $centre $shape $geo_order* STOREDIST";

/// The generator also wraps other commands in scripts.
const SCRIPTS: &str = "
    EVAL $script 1 $key $value* | EVAL_RO $script 1 $key $value* | EVAL return%20ARGV 0 $value*
  | SCRIPT LOAD return%20ARGV | SCRIPT EXISTS $digest+ | EVALSHA $digest 1 $key $value*
  | EVALSHA_RO $digest 0 $value* | SET $s $integer";

const SEVERAL_KEYS: &str = "
    LMOVE $l $l $end $end | RPOPLPUSH $l $l | LMPOP 2 $l $l $end $count_option?
  | SMOVE $t $t $member | ZMPOP 2 $z $z $extreme $count_option? | BLPOP $l+ $wait | BRPOP $l+ $wait
  | BLMOVE $l $l $end $end $wait | BRPOPLPUSH $l $l $wait | BLMPOP $wait 2 $l $l $end $count_option?
  | BZPOPMIN $z+ $wait | BZPOPMAX $z+ $wait | BZMPOP $wait 2 $z $z $extreme $count_option?
  | SORT $sorted | SORT $sorted STORE $l | SORT_RO $sorted | PUBLISH news $value
  | SPUBLISH news $value | RPUSH $l 2 1 $member+ | ZADD $z $scored+ | SADD $t $member+
  | SCAN 0 $scan_option* | SSCAN $t 0";

/// The id `*` depends on the clock, and trimming with `~` on the layout.
const STREAMS: &str = "
    XADD $x 1-* $fields | XADD $x 1-* $fields | XADD $x $xadd_option+ 1-* $fields
  | XADD $x $id $fields | XLEN $x | XDEL $x $id+ | XTRIM $x $trim | XSETID $x $id $xsetid_option*
  | XSETID $x 1-100 | XRANGE $x $from $to $count_option? | XREVRANGE $x $to $from $count_option?
  | XREAD $xread_option* STREAMS $x $after | XREAD $xread_option? STREAMS x1 x2 $after $after
  | XINFO STREAM $x | COPY $x $x REPLACE | DEL $x";

const CONSUMERS: &str = "
    XADD $x 1-* $fields | XADD $x 1-* $fields | XDEL $x $id | XGROUP CREATE $x $group 0 MKSTREAM
  | XGROUP CREATE $x $group $after $entries_read? | XGROUP SETID $x $group $after $entries_read?
  | XGROUP DESTROY $x h | XGROUP CREATECONSUMER $x $reader | XGROUP DELCONSUMER $x $reader
  | XREADGROUP GROUP $reader $xread_option* STREAMS $x > | XREADGROUP GROUP $reader STREAMS $x $id
  | XREADGROUP GROUP $reader COUNT 2 STREAMS x1 x2 > > | XACK $x $group $id+ | XPENDING $x $group
  | XPENDING $x $group $from $to $count $consumer? | XPENDING $x $group IDLE $idle - + 9
  | XCLAIM $x $reader $idle $id+ $xclaim_option* | XAUTOCLAIM $x $reader $idle $from $count_option?
  | XAUTOCLAIM $x $reader 0 - JUSTID | XINFO GROUPS $x | XINFO CONSUMERS $x $group";

const HYPERLOGLOGS: &str = "
    PFADD $p $member* | PFADD $p $distant+ $distant+ | PFCOUNT $p+ | PFCOUNT $p? $key
  | PFMERGE $p $p* | PFMERGE $p $key | DEL $p";

/// Commands that wipe the state that others need.
pub(super) const RARE: &str = "FLUSHDB $flush_option? | FLUSHALL $flush_option? | SCRIPT FLUSH";

/// What a mutation inserts.
pub(super) const JUNK: &str = "
    '' | x | 0 | 1 | 2 | -1 | 1.5 | +1 | 01 | -0 | 1%20 | nan | inf | $extreme_integer
  | 9223372036854775808 | NX | GT | COUNT | LIMIT | WITHSCORES | REV | BYLEX | GET | $key";

pub(super) const RULES: &[(&str, &str)] = &[
    ("key", KEY_NAMES),
    ("s", "s1 | s1 | s1 | s1 | s2 | s2 | s2 | $key"),
    ("h", "h1 | h1 | h1 | h1 | h2 | h2 | h2 | $key"),
    ("l", "l1 | l1 | l1 | l1 | l2 | l2 | l2 | $key"),
    ("t", "t1 | t1 | t1 | t1 | t2 | t2 | t2 | $key"),
    ("z", "z1 | z1 | z1 | z1 | z2 | z2 | z2 | $key"),
    ("same_lists", "l1 l1 | l1 l1 | l2 l2 | other other | s1 s1"),
    ("value", "$member | $member | $integer | $increment | hello%20world | %00%ff%0d%0a | $long"),
    ("member", "a | a | b | b | c | aa | ab | B | 1 | 2 | 10 | -1 | 01 | '' | %ff%00"),
    ("integer", "0 | 1 | -1 | 7 | -20 | 1000 | $extreme_integer"),
    ("extreme_integer", "9223372036854775807 | -9223372036854775807 | -9223372036854775808"),
    ("index", "0 | 0 | 1 | 2 | 3 | 5 | 9 | 100 | -1 | -1 | -2 | -3 | -6 | -100 | $integer"),
    ("count", "0 | 1 | 1 | 2 | 2 | 3 | 100 | $index"),
    ("increment", "1 | -3 | 0.5 | -2.25 | 1e3 | .125 | 5. | 0 | -0 | inf"),
    ("pattern", "* | ? | a* | *1 | [a-h]* | [^a]? | ?? | \\a | '' | [ | *%ff*"),
    ("cursor", "0 | 0 | 0 | 7 | -1 | 18446744073709551615 | 18446744073709551616"),
    ("scan_option", "MATCH $pattern | MATCH $pattern | COUNT $count"),
    ("type_option", "TYPE string | TYPE hash | TYPE LIST | TYPE set | TYPE zset | TYPE x"),
    ("flush_option", "SYNC | ASYNC"),
    // Strings and keys.
    ("string_pair", "$s $value"),
    ("ttl", "$distant | $distant | $distant | $distant | 0 | -1 | $extreme_integer"),
    ("seconds", "4000000000 | 4000000000 | 5000000000 | 6000000000 | 1 | 0 | $extreme_integer"),
    ("milliseconds", "4000000000000 | 4000000000499 | 5000000000500 | 1 | -1 | $extreme_integer"),
    ("expiry", "EX $ttl | PX $ttl | EXAT $seconds | PXAT $milliseconds"),
    ("set_option", "NX | XX | GET | KEEPTTL | $expiry | $expiry"),
    ("getex_option", "PERSIST | $expiry | $expiry"),
    ("expire_option", "NX | XX | GT | LT"),
    ("copy_option", "REPLACE | REPLACE | REPLACE | DB 0 | DB 1 | DB 16"),
    ("samples", "SAMPLES $index"),
    ("lcs_option", "LEN | IDX | IDX | MINMATCHLEN $index | WITHMATCHLEN"),
    // Bitmaps.
    ("bit", "0 | 0 | 1 | 1 | $integer"),
    ("offset", "0 | 1 | 7 | 8 | 13 | 64 | 100 | 4294967296 | $index"),
    ("unit", "BIT | BYTE"),
    ("bit_operation", "AND | OR | XOR | NOT"),
    ("width", "u1 | i1 | u4 | i5 | u8 | i8 | i16 | u63 | i63 | i64 | i64 | u64"),
    ("field_offset", "0 | 0 | 3 | 8 | #0 | #1 | #3 | $offset"),
    (
        "bitfield",
        "GET $width $field_offset | SET $width $field_offset $integer | OVERFLOW $overflow
         | INCRBY $width $field_offset $integer",
    ),
    ("overflow", "WRAP | SAT | FAIL"),
    // Hashes, lists and sets.
    ("fields", "$field_pair+"),
    ("field_pair", "$member $value | $member $integer"),
    ("side", "BEFORE | AFTER"),
    ("end", "LEFT | RIGHT"),
    ("lpos_option", "RANK $index | COUNT $count | MAXLEN $count"),
    ("count_option", "COUNT $count"),
    ("limit", "LIMIT $count"),
    // Sorted sets.
    ("score", "0 | 1 | 1 | 2 | 3 | -1 | 2.5 | 0.1 | $extreme_score"),
    ("extreme_score", "-0 | inf | -inf | +inf | 1e17 | 5e18 | 1e308 | 1e-7 | 1e-310 | 1e999"),
    ("scored", "$score $member"),
    ("zadd_option", "NX | XX | GT | LT | CH | INCR"),
    ("extreme", "MIN | MAX"),
    ("min", "-inf | -inf | (-inf | (0 | (1 | ( | %201 | $score | $score"),
    ("max", "+inf | +inf | (inf | (2 | (3 | 3 | $score"),
    ("first", "- | - | - | + | [a | (a | [ | (1 | [aa"),
    ("last", "+ | + | + | - | [b | (b | [a | ( | [%ff"),
    ("window", "LIMIT $count $count | LIMIT $index $index"),
    ("withscores", "WITHSCORES"),
    ("range_option", "WITHSCORES | WITHSCORES | $window | $window | REV | BYSCORE"),
    (
        "range",
        "$index $index | $index $index REV | $min $max BYSCORE $window?
         | $max $min REV BYSCORE $window? | $first $last BYLEX $window?
         | $last $first BYLEX REV $window?",
    ),
    ("input", "$z | $z | $t"),
    ("inputs", "1 $input | 2 $input $input | 3 $input $input $input"),
    (
        "weighted",
        "$inputs $aggregate? | 2 $input $input WEIGHTS $score $score $aggregate?
         | 3 $input $input $input $aggregate? WEIGHTS $score $score $score",
    ),
    ("aggregate", "AGGREGATE SUM | AGGREGATE MIN | AGGREGATE MAX"),
    // Geo indexes.
    ("g", "g1 | g1 | g1 | g1 | g1 | g2 | g2 | s1"),
    ("place", "a | b | c | '' | %ff%00"),
    ("longitude", "0 | 13.4 | -74.01 | 179.999 | -179.999 | 180 | -180"),
    ("latitude", "0 | 52.5 | -33.9 | 70 | 84.9 | 85.05112878 | -85.05112878"),
    ("point", "13.4 52.5 | 13.41 52.49 | 11.58 48.14 | $longitude $latitude | $longitude 0.001"),
    ("located", "$point $place"),
    ("length", "0 | 1 | 2.5 | 600 | 600 | 5000 | 9000 | 50000 | 1e9"),
    ("length_unit", "m | km | KM | mi | ft"),
    ("radius", "$length $length_unit"),
    ("centre", "FROMMEMBER $place | FROMLONLAT $point"),
    ("shape", "BYRADIUS $radius | BYBOX $length $length $length_unit"),
    ("geo_order", "ASC | DESC | COUNT $count | COUNT $count ANY"),
    ("geo_option", "WITHDIST | WITHHASH | WITHCOORD | $geo_order | $geo_order"),
    ("geo_store", "STORE g2 | STORE $z | STOREDIST $z"),
    // Several keys.
    ("wait", "0.002"),
    ("sorted", "$l $sort_option* | $l ALPHA $sort_option* | $input $sort_option+"),
    ("sort_option", "ALPHA | DESC | $window | BY s* | BY h*->a | GET # | GET s* | GET h*->b"),
    // Streams and HyperLogLogs. `%24` is `$`.
    ("x", "x1 | x1 | x1 | x1 | x2 | x2 | x2 | $key"),
    ("p", "p1 | p2"),
    ("id", "0 | 0-1 | 1 | 1-1 | 1-2 | 1-3 | 1-4 | 1-5 | 1-7 | 1-9 | 1-12 | 1-100"),
    ("from", "- | - | (1-1 | $id"),
    ("to", "+ | + | (1-5 | $id"),
    ("after", "0 | %24 | $id"),
    ("trim", "MAXLEN $count | MAXLEN = 5 | MINID $id"),
    ("xadd_option", "NOMKSTREAM | $trim"),
    ("xsetid_option", "ENTRIESADDED $count | MAXDELETEDID $id"),
    ("xread_option", "$count_option | $count_option | BLOCK 2 | NOACK"),
    ("group", "g | g | g | h"),
    ("consumer", "ada | bob"),
    ("reader", "$group $consumer"),
    ("entries_read", "ENTRIESREAD $count"),
    ("idle", "0 | 0 | 0 | $distant"),
    ("xclaim_option", "FORCE | JUSTID | RETRYCOUNT 7 | LASTID $id | IDLE 3000000000"),
    // Scripts. The first digest is that of `return ARGV`.
    (
        "digest",
        "4cf2342858f27cba86b2b790280b0ba54885a7d0 | ffffffffffffffffffffffffffffffffffffffff",
    ),
    (
        "script",
        "return%20{redis.call('get',KEYS[1]),#ARGV,3.7,true,false}
         | return%20redis.call('incrby',KEYS[1],#ARGV)
         | return%20redis.call('get',KEYS[1])==ARGV[1]%20and%20redis.call('del',KEYS[1])
         | redis.call('append',KEYS[1],'x');return%20redis.error_reply('MY%20failure')
         | return%20{tonumber(ARGV[1]),redis.call('type',KEYS[1])}",
    ),
];
