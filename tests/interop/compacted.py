"""A compacted topic with small segments, in which every lost record shows for good.

Each key is written once, and a few segments later it is replaced or deleted. No further write hides an old value that returns."""

from collections.abc import Iterable

from nodes import PATIENCE, Cluster

TOPIC = "compacted"
SETTINGS = ["segment.ms=1000", "min.cleanable.dirty.ratio=0.05"]
PRODUCE_FLAGS = ("-K", ":", "--null")
LINES_PER_SECOND = 100
KEYS_BEHIND = 100


def create(cluster: Cluster) -> None:
    cluster.must("topics", "create", TOPIC, "-p", 3, "-r", 3, *(f"--config={setting}" for setting in ["cleanup.policy=compact", *SETTINGS]))


def line(number: int) -> bytes:
    if number % 2 == 0:
        return b"%d:old" % (number // 2 + KEYS_BEHIND)
    return b"%d:%s" % (number // 2, b"" if number % 5 == 0 else b"new")


def table(lines: Iterable[bytes]) -> dict[bytes, bytes]:
    last = dict(one.split(b":") for one in lines)
    return {key: value for key, value in last.items() if value}


def violations(count: int, served: list[bytes]) -> list[str]:
    """Holds the served lines against the first `count`, which were all acknowledged."""
    due, found = table(map(line, range(count))), table(served)
    return [f"wrong-value: key {key.decode()} of {TOPIC} has {found.get(key)!r}, and {due.get(key)!r} was acknowledged last"
            for key in sorted(due.keys() | found.keys(), key=int) if due.get(key) != found.get(key)]


def read(cluster: Cluster) -> list[bytes]:
    return cluster.must("consume", TOPIC, "-e", "-f", "%k:%s\\n", seconds=PATIENCE).splitlines()


def self_test() -> list[str]:
    lines = [line(number) for number in range(4 * KEYS_BEHIND)]
    return [f"the loss of {lost!r} from a compacted topic is misjudged" for lost, count in ((b"100:old", 0), (b"100:new", 1), (b"102:", 1))
            if len(violations(len(lines), [one for one in lines if one != lost])) != count]
