"""The features that HTTP and gRPC share, with the data of each scenario."""

from collections.abc import Callable, Sequence
from itertools import batched

from feature import Feature, Inputs, Job, Scenario
from stores import Store

type StoreFeature = Feature[Store]

LWW = "--mode=lww"
ORDERED_LWW = "--mode=lww --placement=single"
STRONG = "--mode=strong --placement=key"
JOURNAL = "--mode=strong --placement=single"
TAGGED = "--mode=strong --placement=tag"


def some(inputs: Inputs, count: int) -> list[str]:
    return inputs.names(count, among=inputs.n // 10)


def one(inputs: Inputs) -> str:
    return some(inputs, 1)[0]


def load(store: Store, keys: Sequence[str]) -> None:
    for batch in batched(keys, 1000, strict=False):
        store.put_many(batch, "1")


def with_keys(options: str) -> Callable[[Store, Inputs], None]:
    def prepare(store: Store, inputs: Inputs) -> None:
        store.create(options)
        load(store, some(inputs, inputs.n // 10))

    return prepare


def with_deleted_keys(options: str) -> Callable[[Store, Inputs], None]:
    def prepare(store: Store, inputs: Inputs) -> None:
        store.create(options)
        keys = some(inputs, inputs.n // 10)
        load(store, [*keys, "~last"])
        for batch in batched(keys, 1000, strict=False):
            store.delete_many(batch)

    return prepare


def prepare_tags(store: Store, inputs: Inputs) -> None:
    store.create(TAGGED)
    load(store, [f"{{{number // 10}}}/{number}" for number in range(inputs.n // 10)])


def prepare_large_values(store: Store, inputs: Inputs) -> None:
    store.create(JOURNAL)
    for number in range(20):
        store.put_many([inputs.name(number)], inputs.text(inputs.n))


def prepare_watches(store: Store, inputs: Inputs) -> None:
    store.create(JOURNAL)
    for number in range(inputs.n // 500):
        store.watch(inputs.name(number))


READS: list[StoreFeature] = [
    Feature("get", lambda store, inputs: store.get(one(inputs))),
    Feature("get of 100", lambda store, inputs: store.get_many(some(inputs, 100))),
    Feature("scan of all", lambda store, _: store.scan(""), Job.LINEAR),
]
RANGE: StoreFeature = Feature("range of 10", lambda store, inputs: store.range(one(inputs), 10))
UPDATES: list[StoreFeature] = [
    Feature("increment", lambda store, inputs: store.increment(one(inputs))),
    Feature("put if absent", lambda store, inputs: store.put_if_absent(inputs.text(20), "1")),
]
TRANSACTION: StoreFeature = Feature(
    "transaction on 10", lambda store, inputs: store.transact(some(inputs, 10))
)
WRITES: list[StoreFeature] = [
    Feature("put", lambda store, inputs: store.put(one(inputs), "1")),
    Feature("put of 100", lambda store, inputs: store.put_many(some(inputs, 100), "1")),
    Feature("delete", lambda store, inputs: store.delete(one(inputs))),
]
SCAN_OF_REST: StoreFeature = Feature("scan of the last key", lambda store, _: store.scan(""))

SCENARIOS: list[Scenario[Store]] = [
    Scenario("n/10 keys, lww", with_keys(LWW), [*READS, *WRITES]),
    Scenario("n/10 keys, causal", with_keys("--mode=causal"), [*READS, *WRITES]),
    Scenario("n/10 keys, lww in order", with_keys(ORDERED_LWW), [RANGE]),
    Scenario("n/10 keys, strong", with_keys(STRONG), [*READS, *UPDATES, *WRITES]),
    Scenario(
        "n/10 keys, journal", with_keys(JOURNAL), [*READS, RANGE, *UPDATES, TRANSACTION, *WRITES]
    ),
    Scenario(
        "n/100 tags",
        prepare_tags,
        [Feature("scan of a tag", lambda store, inputs: store.scan(f"{{{inputs.rank() // 100}}}"))],
    ),
    Scenario(
        "n/10 deleted keys, journal", with_deleted_keys(JOURNAL), [SCAN_OF_REST], awaits_flush=True
    ),
    Scenario("n/10 deleted keys, lww in order", with_deleted_keys(ORDERED_LWW), [SCAN_OF_REST]),
    Scenario("n/10 deleted keys, causal", with_deleted_keys("--mode=causal"), [SCAN_OF_REST]),
    Scenario(
        "values of n bytes",
        prepare_large_values,
        [
            Feature("get", lambda store, inputs: store.get(inputs.name(0)), Job.LINEAR),
            Feature(
                "range of 10 without values",
                lambda store, inputs: store.range(inputs.name(0), 10, keys_only=True),
            ),
            Feature("put", lambda store, inputs: store.put("k", inputs.text(inputs.n)), Job.LINEAR),
        ],
        awaits_flush=True,
    ),
    Scenario(
        "n/500 watches",
        prepare_watches,
        [Feature("put of another key", lambda store, _: store.put("other", "1"))],
    ),
]
