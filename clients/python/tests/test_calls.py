"""Each call, on a cluster without faults."""

import asyncio
import itertools
import json
import math
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import pytest

import kvorum
from kvorum import If, Step


def test_values_are_bytes_and_an_empty_one_is_not_a_missing_one(client):
    client.put(b"\xff\0", b"", w="all")
    client.put("grüße", "schön", w=2, strict=True)
    assert client.get_many([b"\xff\0", "grüße", "none"]) == [b"", "schön".encode(), None]
    client.delete(memoryview(b"\xff\0"))
    assert client.get(b"\xff\0", r="all") is None


def test_a_ttl_overrides_that_of_the_keyspace_and_an_update_keeps_it(client, create_keyspace):
    client = client.in_keyspace(create_keyspace("--mode strong --ttl 1h"))
    for ttl, seconds in [(None, 3600), (timedelta(days=1), 86_400), (math.inf, None)]:
        client.put("k", "v", ttl=ttl)
        expires_at = client.read("k").values[0].expires_at
        assert expires_at == (seconds and pytest.approx(time.time() + seconds, abs=600))
        assert client.update("k", lambda value: value + b"!") == b"v!"
        assert client.read("k").values[0].expires_at == expires_at


@pytest.mark.parametrize(
    ("call", "error"),
    [
        (lambda client: client.put("k", 3), TypeError),
        (lambda client: client.delete_many("key"), TypeError),
        (lambda client: client.put("k", "v", ttl=0), ValueError),
        (lambda client: client.get("k", r="most"), ValueError),
        (lambda client: client.watch(cursor=""), ValueError),
        (lambda client: kvorum.Client("https://127.0.0.1:1"), ValueError),
        (lambda client: client.put("k", bytes(20_000)), kvorum.InvalidRequestError),
        (lambda client: client.put("k", bytes(5 << 20)), kvorum.InvalidRequestError),
        (lambda client: client.in_keyspace("none").get("k"), kvorum.InvalidRequestError),
        (lambda client: client.incr("k"), kvorum.PreconditionError),
        (lambda client: client.watch(), kvorum.PreconditionError),
    ],
)
def test_a_mistake_is_refused(client, call, error):
    with pytest.raises(error):
        call(client)
    assert client.get("k") is None


def test_siblings_are_never_hidden(client, create_keyspace):
    carts = client.in_keyspace(create_keyspace("--mode causal"))
    carts.put_many([("ada", "milk"), ("ada", "eggs")])
    with pytest.raises(kvorum.SiblingsError) as raised:
        carts.get("ada")
    entry = raised.value.entry
    assert {value.data for value in entry.values} == {b"milk", b"eggs"}
    for found in [carts.read("ada"), next(carts.scan())]:
        assert found.newest == entry.values[0].data
        with pytest.raises(kvorum.SiblingsError):
            _ = found.value
    carts.put("ada", "tea")
    carts.delete("ada", context=entry.context)
    assert carts.get("ada") == b"tea"
    carts.delete("ada")
    assert carts.get("ada") is None


def test_a_merge_replaces_the_siblings_that_it_has_read(client, strong, create_keyspace):
    words = client.in_keyspace(create_keyspace("--mode causal"))

    def merge(siblings):
        return b"+".join(sorted(siblings))

    def overtaken(value):
        words.put("k", "c")
        return value + b"!"

    assert words.merge_update("k", merge, lambda value: value or "a") == b"a"
    words.put_many([("k", "b"), ("k", "b")])
    assert words.merge_update("k", merge, overtaken) == b"a+b!"
    assert words.exists("k")
    assert words.merge_update("k", merge, lambda value: value) == b"a+b!+c"
    assert words.merge_update("k", merge, lambda _: None) is None
    words.put_many({"x": "1", "y": "2"})
    words.delete_many(["x", "y", "none"])
    assert not any(words.exists(key) for key in "kxy")
    with pytest.raises(kvorum.PreconditionError):
        strong.merge_update("k", merge, lambda _: "v")


def test_expire_changes_only_the_ttl_and_only_in_a_strong_keyspace(client, strong):
    assert not strong.expire("k", 60)
    strong.put("k", "v")
    for ttl in [86_400, math.inf]:
        assert strong.expire("k", ttl)
        [value] = strong.read("k").values
        assert (value.data, value.expires_at is None) == (b"v", ttl == math.inf)
    client.put("expire", "v")
    with pytest.raises(kvorum.PreconditionError):
        client.expire("expire", 60)


def test_a_full_keyspace_is_not_retried(client, create_keyspace):
    flags = "--mode strong --placement single --max-pair 1MiB --max-size 1MiB --eviction none"
    files = client.in_keyspace(create_keyspace(flags))
    with pytest.raises(kvorum.KeyspaceFullError):
        for number in range(100):
            files.put(str(number), bytes(100_000))


def test_large_values_are_marked_as_omitted_in_listings_and_watches(
    strong, strong_keyspace, kvctl, tmp_path
):
    rows = [
        {"key": "hash", "type": "hash", "value": {"body": "x" * 3000}},
        {"key": "list", "type": "list", "value": ["x" * 1000] * 1200},
        {"key": "string", "value": "v"},
    ]
    dump = tmp_path / "large.jsonl"
    dump.write_text("".join(json.dumps(row) + "\n" for row in rows))
    with strong.watch(key="list") as watch:
        kvctl("-k", strong_keyspace, "import", "--format", "jsonl", dump)
        event = next(watch)
        assert (event.type, event.omitted, event.value) == ("put", True, None)
    for listing in [strong.scan(), strong.range()]:
        small, large, string = listing
        assert (small.omitted, large.omitted, string.value) == (False, True, b"v")
        assert small.values == strong.read("hash").values
        with pytest.raises(kvorum.PreconditionError):
            _ = large.value
    assert strong.exists("list")


@pytest.mark.parametrize("placement", ["key", "tag", "single"])
def test_a_key_is_routed_to_the_partition_that_stores_it(endpoints, create_keyspace, placement):
    keyspace = create_keyspace(f"--placement {placement}")
    with kvorum.Client(endpoints[0], keyspace, timeout=60) as client:
        client.put_many(dict.fromkeys(["a", "b", "c", "{a}1", "x{b}{c}", "{}a", "{a", "}a{"], "v"))
        nodes = client._inner._nodes
        while nodes._table is None:
            nodes.refresh_at = 0
            client.get("a")
        listing = client.scan()
        for entry in listing:
            partition = int(listing.position.split(".")[1])
            assert nodes._table.placements.partition_of(keyspace, entry.key) == partition
        assert {str(node.address) for node in nodes.route(keyspace, b"a").nodes} == set(endpoints)


def test_a_batch_keeps_the_order_of_each_key_and_reports_each_failure(strong):
    with pytest.raises(kvorum.BatchError) as raised:
        strong.put_many([("", "v"), *((f"k{n % 3}", str(n)) for n in range(30))])
    assert [type(result) for result in raised.value.results] == [kvorum.InvalidRequestError] + [
        int
    ] * 30
    strong.delete_many(["k0"])
    assert strong.get_many(["k0", "k1", "k2"]) == [None, b"28", b"29"]
    assert strong.get_many([]) == []


def test_large_values_are_spread_over_messages_and_pages(strong):
    pairs = {b"%02d" % n: bytes([n]) * 900_000 for n in range(12)}
    strong.put_many(pairs)
    assert [(entry.key, entry.value) for entry in strong.range()] == list(pairs.items())
    newest = strong.range(start="03", end="07", reverse=True, limit=3, keys_only=True)
    assert [entry.key for entry in newest] == [b"06", b"05", b"04"]
    assert next(strong.range(reverse=True, position=newest.position)).key == b"03"


@pytest.mark.parametrize("placement", ["key", "tag", "single"])
def test_a_scan_resumes_from_its_position(client, create_keyspace, placement):
    client = client.in_keyspace(create_keyspace(f"--placement {placement}"))
    keys = [b"k%02d" % n for n in range(40)]
    client.put_many(dict.fromkeys([*keys, "other"], "v"))
    first = client.scan("k")
    entries = list(itertools.islice(first, 17))
    entries += client.scan("k", position=first.position)
    assert sorted(entry.key for entry in entries) == keys


def test_a_redis_collection_is_copied_with_its_type(strong, strong_keyspace, kvctl, tmp_path):
    dump = tmp_path / "list.jsonl"
    dump.write_text('{"key": "list", "type": "list", "value": ["a", "b"]}\n')
    kvctl("-k", strong_keyspace, "import", "--format", "jsonl", dump)
    with pytest.raises(kvorum.PreconditionError):
        strong.get("list")
    [value] = strong.read("list").values
    strong.put("copy", value.data, value_type=value.value_type)
    assert kvctl("-k", strong_keyspace, "get", "copy") == '(list) ["a", "b"]\n'


def test_compare_and_set_takes_a_value_a_version_or_none(strong):
    created = strong.compare_and_set("k", None, "")
    refused = strong.compare_and_set("k", None, "other")
    assert created and not refused
    assert (refused.current, refused.version) == (b"", created.version)
    assert strong.compare_and_set("k", created.version, "2")
    assert not strong.compare_and_set("k", created.version, "3")
    assert strong.compare_and_set("k", "2", None)
    assert strong.get("k") is None


def test_a_transaction_runs_one_branch(strong):
    version = strong.put("ada", "50")
    conditions = [
        If.version("ada", version),
        If.value("ada", "50"),
        If.present("ada"),
        If.absent("bob"),
        If.at_least("ada", 50),
    ]
    steps = [Step.delete("ada"), Step.incr("bob", 50)]
    paid = strong.transact(*conditions, then=steps)
    assert paid and paid.values[0] is None and paid.values[1].data == b"50"
    for condition in conditions:
        refused = strong.transact(condition, then=steps, otherwise=[Step.get("bob")])
        assert not refused and refused.values[0].data == b"50"


def test_threads_lose_no_update(strong):
    def plus_one(value):
        return str(int(value or 0) + 1)

    def work(_):
        strong.update("updated", plus_one)
        strong.transaction(lambda run: run.put("transacted", plus_one(run.get("transacted"))))
        with strong.lock("lock", ttl=600):
            strong.put("locked", plus_one(strong.get("locked")))

    with ThreadPoolExecutor(4) as threads:
        list(threads.map(work, range(20)))
    assert strong.get_many(["updated", "transacted", "locked"]) == [b"20"] * 3


def test_a_function_runs_again_after_a_conflict(strong):
    def interrupted_once(value):
        if value is None:
            strong.put("k", "other")
        return (value or b"") + b"!"

    assert strong.update("k", interrupted_once) == b"other!"
    strong.delete("k")
    strong.transaction(lambda run: run.put("k", interrupted_once(run.get("k"))))
    assert strong.get("k") == b"other!"


def test_an_exception_of_a_transaction_counts_only_if_its_reads_still_hold(strong):
    def body(run):
        seen = run.get("k")
        run.put("written", "v")
        if seen is None:
            strong.put("k", "changed")
        raise KeyError(seen, run.get("written"))

    with pytest.raises(KeyError) as raised:
        strong.transaction(body)
    assert raised.value.args == (b"changed", b"v")
    assert strong.get("written") is None


def test_a_lost_lock_is_reported_and_leaves_the_next_holder_alone(strong):
    second = strong.lock("lock", ttl=600, wait=0)
    with pytest.raises(kvorum.LockLostError), strong.lock("lock", ttl=600) as first:
        first.renew()
        assert strong.read("lock").version > first.token
        with pytest.raises(kvorum.ContendedError):
            second.acquire()
        strong.delete("lock")
        second.acquire()
    assert second.token > first.token
    second.release()


@pytest.mark.parametrize("auto_renew", [True, False])
def test_keep_alive_renews_a_lock_until_it_is_released(strong, auto_renew):
    with ThreadPoolExecutor() as threads, strong.watch(key="lock") as watch:
        with strong.lock("lock", ttl=12, auto_renew=auto_renew) as lock:
            renewing = threads.submit(lock.keep_alive)
            assert [next(watch).type, next(watch).type] == ["put", "put"]
        renewing.result()


def test_a_lock_is_renewed_even_if_its_holder_blocks_the_event_loop(
    endpoints: list[str], strong: kvorum.Client, strong_keyspace: str
) -> None:
    async def main() -> None:
        async with kvorum.AsyncClient(endpoints, strong_keyspace, timeout=60) as client:
            with strong.watch() as watch, strong.lock("blocking", ttl=12) as blocking:
                async with client.lock("async", ttl=12) as lock:
                    unseen = [b"blocking", b"async"] * 2
                    while unseen:
                        event = next(watch)
                        assert event.type == "put"
                        if event.key in unseen:
                            unseen.remove(event.key)
                    assert lock.is_held and blocking.is_held
            assert not lock.is_held and not blocking.is_held

    asyncio.run(main())


def test_a_lock_expires_if_it_is_forgotten_or_renewal_is_off(strong: kvorum.Client) -> None:
    with strong.watch() as watch:
        strong.lock("forgotten", ttl=2).acquire()
        manual = strong.lock("manual", ttl=2, auto_renew=False)
        manual.acquire()
        held = {b"forgotten", b"manual"}
        while held:
            event = next(watch)
            if event.type == "expire":
                held.discard(event.key)
    assert not manual.is_held


def test_a_holder_learns_from_a_renewal_that_its_lock_is_gone(strong: kvorum.Client) -> None:
    lock = strong.lock("lock", ttl=3)
    lock.acquire()
    strong.put("lock", "another holder")
    with pytest.raises(kvorum.LockLostError):
        lock.keep_alive()
    assert not lock.is_held
    with pytest.raises(kvorum.LockLostError):
        lock.release()
    assert strong.get("lock") == b"another holder"


def test_a_watch_continues_from_a_listing_and_shares_cursors_with_kvctl(
    client, create_keyspace, kvctl
):
    keyspace = create_keyspace("--mode strong --placement tag")
    client = client.in_keyspace(keyspace)
    listing = client.scan()
    assert list(listing) == []
    client.transact(then=[Step.put("{t}a", "1"), Step.put("{t}b", "2", ttl=0.5)])
    with client.watch(cursor=listing.cursor) as watch:
        first = next(watch)
    assert (first.key, first.value, first.ends_transaction) == (b"{t}a", b"1", False)
    second = json.loads(
        kvctl("-k", keyspace, "watch", "--from", watch.cursor, "--limit=1", "-ojson")
    )
    assert second["key"] == "{t}b"
    with client.watch(cursor=second["cursor"]) as watch:
        assert next(watch).type == "expire"
        assert watch.poll(0.05) is None
        kvctl("keyspace", "truncate", keyspace, "--yes")
        with pytest.raises(kvorum.CursorExpiredError):
            next(watch)


def test_tasks_share_a_client_and_a_cancelled_watch_loses_nothing(endpoints, strong_keyspace):
    async def main():
        async with kvorum.AsyncClient(endpoints, strong_keyspace, timeout=60) as client:
            watch = await client.watch()
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(anext(watch), 0.05)
            sums = await asyncio.gather(*(client.incr("n") for _ in range(200)))
            assert sorted(sums) == list(range(1, 201))
            assert [int((await anext(watch)).value) for _ in sums] == sorted(sums)
            async with client.lock("lock", ttl=600):
                await client.put_many({"a": "1", "b": "2"})
            assert [entry.key async for entry in client.range()] == [b"a", b"b", b"n"]
        assert await watch.poll() is None

    asyncio.run(main())
