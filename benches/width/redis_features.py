"""The features of the Redis port, with the data of each scenario."""

from collections.abc import Callable, Iterable
from dataclasses import replace
from itertools import batched, chain

from feature import Feature, Inputs, Job, Scenario
from redis_client import RedisClient, Word
from templates import Template

type RedisFeature = Feature[RedisClient]


def constant(text: str) -> RedisFeature:
    """Commands that are separated by `;`."""

    def request(client: RedisClient, inputs: Inputs) -> None:
        for command in Template(text).fill(inputs).split(";"):
            client.queue(*command.split())

    return Feature(text, request)


def linear(text: str) -> RedisFeature:
    return replace(constant(text), job=Job.LINEAR)


def once(feature: RedisFeature) -> RedisFeature:
    return replace(feature, is_repeatable=False)


def each(make: Callable[[str], RedisFeature], lines: str) -> list[RedisFeature]:
    return [make(line.strip()) for line in lines.strip().splitlines()]


def walk(command: str, options: str) -> RedisFeature:
    """A scan from its first page to its last."""

    def request(client: RedisClient, _: Inputs) -> None:
        cursor = b"0"
        while (cursor := client.call(*command.split(), cursor, *options.split())[0]) != b"0":
            pass

    return Feature(f"{command} {options}, all pages", request, Job.LINEAR)


def script(source: str, job: Job = Job.CONSTANT) -> RedisFeature:
    """`KEYS[1]` is a random key, and `ARGV[1]` is n."""

    def request(client: RedisClient, inputs: Inputs) -> None:
        client.queue("EVAL", source, 1, inputs.name(inputs.rank()), inputs.n)

    return Feature(f"EVAL {source}", request, job)


def dump_and_restore(key: str) -> RedisFeature:
    def request(client: RedisClient, _: Inputs) -> None:
        client.queue("RESTORE", "restored", 0, client.call("DUMP", key), "REPLACE")

    return Feature(f"DUMP {key}; RESTORE", request, Job.LINEAR)


def fill(client: RedisClient, command: str, elements: Iterable[Iterable[Word]]) -> None:
    for batch in batched(elements, 1000, strict=False):
        client.queue(*command.split(), *chain.from_iterable(batch))


def all_names(inputs: Inputs) -> list[str]:
    return [inputs.name(number) for number in range(inputs.n)]


def prepare_keys(client: RedisClient, inputs: Inputs) -> None:
    fill(client, "MSET", ((name, 1) for name in all_names(inputs)))


def prepare_deleted(client: RedisClient, inputs: Inputs) -> None:
    prepare_keys(client, inputs)
    client.queue("MSET", "+before", 1, "~after", 1)
    fill(client, "DEL", ([name] for name in all_names(inputs)))


def prepare_string(client: RedisClient, inputs: Inputs) -> None:
    size = 10 * inputs.n
    for key in ("s", "renewed", "renamed"):
        client.queue("SET", key, inputs.random.randbytes(size))
    client.queue("SET", "zeros", bytes(size - 1) + b"\x01")


def prepare_large_strings(client: RedisClient, inputs: Inputs) -> None:
    for number in range(500):
        client.queue("SET", inputs.name(number), inputs.random.randbytes(inputs.n))


def prepare_hash(client: RedisClient, inputs: Inputs) -> None:
    fill(client, "HSET h", ((name, 1) for name in all_names(inputs)))


def prepare_sets(client: RedisClient, inputs: Inputs) -> None:
    fill(client, "SADD s", ([name] for name in all_names(inputs)))
    fill(client, "SADD half", ([name] for name in inputs.names(inputs.n // 2)))
    client.queue("SADD", "ten", *inputs.names(10))


def prepare_sorted_sets(client: RedisClient, inputs: Inputs) -> None:
    fill(client, "ZADD z", enumerate(inputs.names(inputs.n)))
    fill(client, "ZADD lex", ((0, name) for name in all_names(inputs)))
    fill(client, "ZADD ten", enumerate(inputs.names(10)))


def prepare_long_names(client: RedisClient, inputs: Inputs) -> None:
    # Up to 1 MiB, a scan returns the whole collection in one reply. Both sizes must be above that,
    # or the round trips of the pages would look like growth.
    names = [name.ljust(120, "-") for name in all_names(inputs)]
    fill(client, "HSET h", ((name, 1) for name in names))
    fill(client, "SADD s", ([name] for name in names))
    fill(client, "ZADD z", enumerate(names))


def prepare_list(client: RedisClient, inputs: Inputs) -> None:
    fill(client, "RPUSH l", ([name] for name in all_names(inputs)))


def prepare_stream(client: RedisClient, inputs: Inputs) -> None:
    add = "for id = ARGV[1], ARGV[2] do redis.call('XADD', KEYS[1], id .. '-0', 'f', id) end"
    client.queue("XGROUP", "CREATE", "x", "g", 0, "MKSTREAM")
    for start in range(0, inputs.n, 1000):
        client.queue("EVAL", add, 1, "x", start + 1, start + 1000)
        client.queue("XREADGROUP", "GROUP", "g", f"c{start % 3}", "STREAMS", "x", ">")


def prepare_large_elements(client: RedisClient, inputs: Inputs) -> None:
    client.queue("RPUSH", "l", inputs.random.randbytes(inputs.n))
    client.queue("XGROUP", "CREATE", "x", "g", 0, "MKSTREAM")
    for number in range(1, 21):
        client.queue("XADD", "x", number, "f", inputs.random.randbytes(inputs.n))
    for number in range(1, 101):
        client.queue("HSET", "h", number, inputs.random.randbytes(inputs.n))
    client.queue("XREADGROUP", "GROUP", "g", "c", "STREAMS", "x", ">")


def prepare_sketches(client: RedisClient, inputs: Inputs) -> None:
    # `p` and `q` must be dense at any n, or the change of form would look like growth.
    counts = {"p": inputs.n + 5000, "q": inputs.n // 2 + 5000, "sparse": inputs.n // 100}
    for key, count in counts.items():
        fill(client, f"PFADD {key}", ([name] for name in inputs.names(count, among=2 * count)))


def prepare_places(client: RedisClient, inputs: Inputs) -> None:
    place = Template("{place}")
    fill(client, "GEOADD g", ((*place.fill(inputs).split(), name) for name in all_names(inputs)))


def prepare_bystanders(client: RedisClient, inputs: Inputs) -> None:
    client.call("SET", "k", 1)
    for number in range(inputs.n // 100):
        client.add_bystander("SUBSCRIBE", inputs.name(number))
        client.add_bystander("BLPOP", inputs.name(number), 0)


SCENARIOS = [
    Scenario(
        "n keys",
        prepare_keys,
        [
            *each(
                constant,
                """GET {name}
                MGET {100 names}
                EXISTS {name}
                TYPE {name}
                TTL {name}
                OBJECT ENCODING {name}
                DBSIZE
                INFO
                PING
                RANDOMKEY
                SCAN 0 COUNT 1000
                KEYS {prefix}*
                SET {name} 1
                SET {name} 1 NX
                SET {name} 1 EX {ttl}
                GETSET {name} 1
                GETEX {name} EX {ttl}
                EXPIRE {name} {ttl}
                PERSIST {name}
                INCR {name}
                INCRBYFLOAT float 0.5
                SET brief 1; GETDEL brief
                WATCH {name}; MULTI; INCR {name}; INCR {name}; EXEC""",
            ),
            script("return redis.call('GET', KEYS[1])"),
            script("return redis.call('SCAN', 0, 'COUNT', 10)"),
            script("return redis.call('RANDOMKEY')"),
            script("return redis.call('DBSIZE')"),
            script("for i = 1, ARGV[1] do local _ = i * i end", Job.LINEAR),
            script("for i = 1, ARGV[1] / 100 do redis.call('INCR', KEYS[1]) end", Job.LINEAR),
            walk("SCAN", "COUNT 1000"),
            *each(linear, "KEYS *x \n MGET {n/10 names} \n MSET {n/10 pairs}"),
            once(linear("DEL {n/10 names}")),
        ],
    ),
    Scenario(
        "n deleted keys",
        prepare_deleted,
        each(constant, "KEYS * \n SCAN 0 \n RANDOMKEY"),
        awaits_flush=True,
    ),
    Scenario(
        "a string of 10n bytes",
        prepare_string,
        [
            *each(
                linear,
                """GET s
                SET other {n bytes}
                BITCOUNT s
                BITPOS zeros 1""",
            ),
            # A commit keeps only the last value of a key. With one destination, a pipeline would
            # store a tenth of the small results, and each of the large ones, which fill a commit.
            linear("BITOP XOR other:{1..20} s zeros"),
            linear("COPY s other:{1..20} REPLACE"),
            *each(
                constant,
                """STRLEN s
                GETRANGE s {ten ranks}
                GETBIT s {rank}
                BITCOUNT s {ten ranks}
                BITPOS s 1
                EXPIRE renewed {ttl}
                RENAME renamed other; RENAME other renamed
                SETBIT zeros {rank} 1
                BITFIELD s INCRBY u8 #{rank} 1
                SETRANGE s {rank} {new}
                APPEND s {new}""",
            ),
        ],
    ),
    Scenario(
        "500 strings of n bytes",
        prepare_large_strings,
        [
            constant("TTL {one of 500}"),
            constant("KEYS *"),
            once(constant("DEL {100 of 500}")),
        ],
        awaits_flush=True,
    ),
    Scenario(
        "a hash of n",
        prepare_hash,
        [
            *each(
                constant,
                """HGET h {name}
                HMGET h {100 names}
                HEXISTS h {name}
                HSTRLEN h {name}
                HLEN h
                HRANDFIELD h 10
                MEMORY USAGE h
                EXPIRE h {ttl}
                RENAME h other; RENAME other h
                HSET h {name} {next}
                HSETNX h {new} 1
                HINCRBY h {name} 1
                HINCRBYFLOAT h float 0.5
                HSET h brief 1; HDEL h brief""",
            ),
            dump_and_restore("h"),
            *each(
                linear,
                """HGETALL h
                HKEYS h
                HVALS h
                COPY h other REPLACE
                HSET h {n/10 pairs}""",
            ),
            once(linear("HDEL h {n/10 names}")),
            once(linear("DEL h")),
        ],
    ),
    Scenario(
        "a set of n",
        prepare_sets,
        [
            *each(
                constant,
                """SISMEMBER s {name}
                SMISMEMBER s {100 names}
                SCARD s
                SRANDMEMBER s
                SRANDMEMBER s -100
                SINTER s ten
                SDIFF ten s
                SINTERCARD 2 s half LIMIT 10
                SADD s {new}
                SMOVE half s {name}
                SREM s {name}
                SPOP s""",
            ),
            *each(
                linear,
                """SMEMBERS s
                SINTERCARD 2 s half
                SINTERSTORE other s half
                SUNIONSTORE other s half
                SDIFFSTORE other s half
                SORT s ALPHA LIMIT 0 10
                SADD half {n/10 names}""",
            ),
        ],
    ),
    Scenario(
        "a sorted set of n",
        prepare_sorted_sets,
        [
            *each(
                constant,
                """ZSCORE z {name}
                ZMSCORE z {100 names}
                ZRANK z {name}
                ZCOUNT z {half of ranks}
                ZLEXCOUNT lex [{name} +
                ZRANGE z {ten ranks} WITHSCORES
                ZRANGE z {rank} +inf BYSCORE LIMIT 0 10
                ZRANGE z +inf -inf BYSCORE REV LIMIT {rank} 10
                ZRANGE lex [{name} + BYLEX LIMIT 0 10
                ZRANDMEMBER z 10
                ZINTER 2 z ten
                ZDIFF 2 ten z
                ZINTERCARD 2 z lex LIMIT 10
                ZRANGESTORE other z {ten ranks}
                ZADD z {rank} {name}
                ZINCRBY z 100 {name}
                ZADD z +inf {new}; ZPOPMIN z
                ZADD z +inf {new}; BZPOPMAX z 0
                ZREM z {name}
                ZREMRANGEBYSCORE z {ten ranks}""",
            ),
            *each(
                linear,
                """ZRANGE z 0 -1 WITHSCORES
                ZUNIONSTORE other 2 z lex
                ZINTERSTORE other 2 z lex
                ZADD z {n/10 scores}""",
            ),
            once(linear("ZREMRANGEBYSCORE z 0 {n/2}")),
            once(linear("ZREMRANGEBYRANK lex 0 -101")),
        ],
    ),
    Scenario(
        "collections of n long names",
        prepare_long_names,
        [walk(scan, "COUNT 100") for scan in ("HSCAN h", "SSCAN s", "ZSCAN z")],
    ),
    Scenario(
        "a list of n",
        prepare_list,
        [
            *each(
                constant,
                """LINDEX l {rank}
                LRANGE l {ten ranks}
                LLEN l
                LPOS l {first}
                LPOS l {last} RANK -1
                SORT l BY nosort LIMIT 0 10
                LINSERT l AFTER {first} {new}
                LPUSH l job; LPOP l
                RPUSH l job; BRPOP l 0
                LPUSH l job; LREM l 1 job""",
            ),
            *each(
                linear,
                """LRANGE l 0 -1
                LPOS l {middle}
                LINSERT l BEFORE {middle} {new}
                LREM l 0 absent
                RPUSH other {n/10 names}""",
            ),
            *each(
                constant,
                """LSET l {rank} {new}
                LMOVE l l LEFT RIGHT
                LPUSH l {new}; LTRIM l 0 {n}""",
            ),
            once(linear("LTRIM l 0 99")),
        ],
    ),
    Scenario(
        "a stream of n pending",
        prepare_stream,
        [
            *each(
                constant,
                """XRANGE x {rank} + COUNT 10
                XREVRANGE x + - COUNT 10
                XREAD COUNT 10 STREAMS x {rank}
                XLEN x
                XINFO STREAM x
                XINFO STREAM x FULL
                XINFO GROUPS x
                XINFO CONSUMERS x g
                XPENDING x g
                XPENDING x g {rank} + 10
                XREADGROUP GROUP g c0 COUNT 10 STREAMS x 0
                XAUTOCLAIM x g other 3600000 {rank} COUNT 10
                XAUTOCLAIM x g other 0 {rank} COUNT 10
                XCLAIM x g other 0 {rank}
                XACK x g {rank}
                XADD x * f {new}; XREADGROUP GROUP g c0 STREAMS x >
                XGROUP CREATE x brief 0; XGROUP DESTROY x brief
                XDEL x {rank}
                XADD x MAXLEN {n} * f {new}""",
            ),
            once(linear("XTRIM x MINID {n/2}")),
            once(linear("XGROUP DESTROY x g")),
        ],
    ),
    Scenario(
        "elements of n bytes",
        prepare_large_elements,
        [
            *each(
                constant,
                """HEXISTS h {1..20}
                HSTRLEN h {1..20}
                HKEYS h
                HSET h {new} 1
                LPUSH l job; LPOP l
                XCLAIM x g c 0 {1..20} JUSTID
                XAUTOCLAIM x g other 3600000 0
                XADD x * f 1""",
            ),
            constant("XINFO GROUPS x"),
            linear("HGET h {1..20}"),
        ],
    ),
    Scenario(
        "a HyperLogLog of n",
        prepare_sketches,
        [
            *each(
                constant,
                """PFCOUNT p
                PFCOUNT p q
                PFMERGE other p q
                PFADD p {new}""",
            ),
            linear("PFCOUNT sparse"),
        ],
    ),
    Scenario(
        "n places",
        prepare_places,
        [
            *each(constant, "GEOPOS g {name} \n GEODIST g {name} {name}"),
            linear("GEOSEARCH g FROMLONLAT {place} BYRADIUS 20 km ASC"),
            linear("GEOSEARCH g FROMLONLAT 5 45 BYBOX 300 300 km ASC COUNT 10"),
            constant("GEOADD g {place} {name}"),
        ],
    ),
    Scenario(
        "n/100 subscribers and waiters",
        prepare_bystanders,
        [
            *each(
                constant,
                """SET k {next}
                PUBLISH {name/100} hello
                PUBSUB NUMSUB {name/100}
                LPUSH {name/100} job""",
            ),
            *each(linear, "PUBSUB CHANNELS \n CLIENT LIST"),
        ],
    ),
]
