"""Makes features from the text of their requests, in which a `{field}` stands for an input."""

from collections.abc import Callable
from dataclasses import dataclass

from feature import Inputs


def pairs(inputs: Inputs, pattern: str) -> str:
    names = inputs.names(inputs.n // 10)
    return " ".join(pattern.format(name=name, number=inputs.rank()) for name in names)


def place(inputs: Inputs) -> str:
    return f"{inputs.random.uniform(0, 10):.5f} {inputs.random.uniform(40, 50):.5f}"


FIELDS: dict[str, Callable[[Inputs], object]] = {
    "n": lambda inputs: inputs.n,
    "n/2": lambda inputs: inputs.n // 2,
    "rank": Inputs.rank,
    "rank/100": lambda inputs: inputs.rank() // 100,
    "1..20": lambda inputs: inputs.random.randint(1, 20),
    "ten ranks": lambda inputs: f"{(start := inputs.rank() // 2)} {start + 9}",
    "half of ranks": lambda inputs: f"{(start := inputs.rank() // 2)} {start + inputs.n // 2}",
    "next": Inputs.next,
    "ttl": lambda inputs: 10_000 + inputs.next(),
    "name": lambda inputs: inputs.name(inputs.rank()),
    "name/100": lambda inputs: inputs.name(inputs.rank() // 100),
    "new": lambda inputs: f"new:{inputs.text(12)}",
    "first": lambda inputs: inputs.name(0),
    "middle": lambda inputs: inputs.name(inputs.n // 2),
    "last": lambda inputs: inputs.name(inputs.n - 1),
    "prefix": lambda inputs: inputs.name(inputs.rank())[:-1],
    "one of 500": lambda inputs: inputs.names(1, among=500)[0],
    "100 of 500": lambda inputs: " ".join(inputs.names(100, among=500)),
    "100 names": lambda inputs: " ".join(inputs.names(100)),
    "n/10 names": lambda inputs: " ".join(inputs.names(inputs.n // 10)),
    "n/10 pairs": lambda inputs: pairs(inputs, "{name} {number}"),
    "n/10 scores": lambda inputs: pairs(inputs, "{number} {name}"),
    "n bytes": lambda inputs: inputs.text(inputs.n),
    "place": place,
}


@dataclass(frozen=True)
class Template:
    text: str

    def fill(self, inputs: Inputs) -> str:
        """Each occurrence of a field is drawn anew."""
        head, *rest = self.text.split("{")
        parts = [head]
        for part in rest:
            field, _, tail = part.partition("}")
            parts += [str(FIELDS[field](inputs)), tail]
        return "".join(parts)
