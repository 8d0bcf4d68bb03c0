"""The steps of database.rs that need a Redis client. Takes a step and a node's address."""

import sys

from celery import Celery, chord
from celery.contrib.testing.worker import start_worker
from redis import Redis

step, address = sys.argv[1:]
url = f"redis://{address}"
db0 = Redis.from_url(url, decode_responses=True)


def fill():
    """Adds to the counters that an old release has left in db0, and creates db1."""
    db0.set("session", "ada", ex=86_400)
    db0.hset("cart", mapping={"tea": 2, "milk": 1})
    db0.rpush("history", "first", "second")
    Redis.from_url(f"{url}/1").set("new", "value")


def dump():
    readers = {
        "string": db0.get,
        "hash": lambda key: sorted(db0.hgetall(key).items()),
        "list": lambda key: db0.lrange(key, 0, -1),
    }
    for key in sorted(db0.keys()):
        print(key, readers[db0.type(key)](key), db0.pexpiretime(key))


def celery():
    """A chord uses blocking pops, transactions over several keys, and pub/sub."""
    app = Celery(broker=url, backend=url)

    @app.task
    def square(number):
        return number * number

    @app.task
    def total(numbers):
        return sum(numbers)

    with start_worker(app, perform_ping_check=False):
        result = chord(square.s(number) for number in range(1, 21))(total.s()).get(timeout=60)
    assert result == 2870, result


{"fill": fill, "dump": dump, "celery": celery}[step]()
