"""What the benchmark measures: features, the data that they work on, and their random inputs."""

import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import Enum
from typing import Protocol

from servers import Server


class RefusedError(Exception):
    """A server has answered a request with an error."""


class Client(Protocol):
    def finish(self) -> None:
        """Waits for the replies to all requests so far. Raises `RefusedError` after an error."""

    def close(self) -> None:
        """Deletes the client's data, and closes its connections."""


class Job(Enum):
    """How the work that a feature has to do depends on n. A logarithm counts as constant."""

    CONSTANT = "1"
    LINEAR = "n"


class Inputs:
    """The inputs at one size. They depend only on the seed, so each server gets the same."""

    def __init__(self, seed: int, name: str, n: int) -> None:
        self.n = n
        self.random = random.Random(f"{seed} {name} {n}")
        self._salt = random.Random(seed).randbytes(2).hex()
        self._counter = 0

    def name(self, number: int) -> str:
        """The name of an element or a key. Names sort as their numbers do."""
        return f"{self._salt}:{number:09}"

    def rank(self) -> int:
        return self.random.randrange(self.n)

    def names(self, count: int, among: int | None = None) -> list[str]:
        """Distinct, random names, of the first n or of another number of them."""
        return [self.name(number) for number in self.random.sample(range(among or self.n), count)]

    def next(self) -> int:
        """Counts from 1."""
        self._counter += 1
        return self._counter

    def text(self, size: int) -> str:
        return self.random.randbytes(size // 2).hex()


@dataclass(frozen=True)
class Feature[C]:
    name: str
    request: Callable[[C, Inputs], object]
    job: Job = Job.CONSTANT
    is_repeatable: bool = True
    """False if the request uses up the data that it works on."""


@dataclass(frozen=True)
class Scenario[C]:
    """Features that run in order, on the data that `prepare` has written."""

    name: str
    prepare: Callable[[C, Inputs], object]
    features: Sequence[Feature[C]]
    awaits_flush: bool = False
    """Whether the data must have left the journal's memory before the features run."""


@dataclass(frozen=True)
class Side[C]:
    server: Server
    connect: Callable[[], C]


@dataclass(frozen=True)
class Interface[C]:
    name: str
    kvorum: Side[C]
    peer: Side[C]
    scenarios: Sequence[Scenario[C]]
