"""Stops a cluster that has come to rest, and compares the files of all replicas."""

import contextlib
import json

import compacted
from harness import Mismatch, run_klamm, tail, wait_until
from nodes import PATIENCE, Cluster, Node
from segments import Records, committed_records, end_offset


def stop_and_compare(cluster: Cluster) -> list[str]:
    """After a stop in order every directory is sound, and the logs of a partition are the same bytes. Each node trims and
    compacts by itself, so internal and compacted topics need only have the same records."""
    topics = map(json.loads, cluster.must("topics", "describe", "--internal", "--json").splitlines())
    assigned = {f"{topic['topic']}-{part['partition']}": [cluster.nodes[number] for number in part["replicas"]]
                for topic in topics for part in topic["partitions"]}
    found = [] if assigned else ["replicas: the cluster describes no partition"]
    ends = await_equal_ends(assigned)
    for node, code in cluster.stop_all().items():
        if code != 0:
            found.append(f"node {node.number} ended with {code} after SIGTERM: {tail(node.out, 2_000)}")
    for node in cluster.nodes.values():
        code, out, err = run_klamm("verify", node.directory, "--quiet", seconds=PATIENCE, env=cluster.env)
        if code != 0 and not (code == 3 and is_only_in_strays(out)):
            found.append(f"verify of node {node.number}: exit {code}: {(out + err).decode(errors='replace')}")
    for partition, nodes in assigned.items():
        if how := difference(partition, nodes, ends.get(partition)):
            found.append(f"replicas: those of {partition} on nodes {[node.number for node in nodes]} {how}")
    return found + cluster.faults()


def is_only_in_strays(findings: bytes) -> bool:
    """A power failure may take the topic ID of a new replica. Its folder is then set aside without recovery, torn writes included."""
    damage = [line for line in findings.splitlines() if line.startswith(b"damage: ")]
    return bool(damage) and all(b"-stray/" in line.split(b": ")[1] for line in damage)


def await_equal_ends(assigned: dict[str, list[Node]]) -> dict[str, int]:
    """The end that all replicas of a partition have had at one time. A partition that has none is left out."""
    agreed: dict[str, int] = {}

    def all_agree() -> bool:
        for partition in assigned.keys() - agreed.keys():
            end, *others = {end_offset(node.directory / partition) for node in assigned[partition]}
            if end is not None and not others:
                agreed[partition] = end
        return len(agreed) == len(assigned)
    with contextlib.suppress(Mismatch):
        wait_until("all replicas have equal ends", all_agree, PATIENCE)
    return agreed


def difference(partition: str, nodes: list[Node], end: int | None) -> str | None:
    if end is None:
        return f"end at {[end_offset(node.directory / partition) for node in nodes]}"
    if partition.startswith(("_", compacted.TOPIC)):
        logs = [committed_records(node.directory / partition) for node in nodes]
        offsets = differing_offsets(logs, end, is_compacted=not partition.startswith("__share_group_state"))
        return f"differ at {len(offsets)} offsets, and have {[log.get(offsets[0]) for log in logs]} at {offsets[0]}" if offsets else None
    contents = [node.log_bytes(partition) for node in nodes]
    if len(set(contents)) == 1:
        return None
    lengths = [len(content) for content in contents]
    first = next((place for place, column in enumerate(zip(*contents, strict=False)) if len(set(column)) > 1), min(lengths))
    return f"have {lengths} bytes, and are the same up to byte {first}"


def differing_offsets(logs: list[Records], end: int, is_compacted: bool) -> list[int]:
    """Where logs differ below `end`, but not by trimming or compaction. Coordinators may have written more while the nodes stopped."""
    start = 0 if is_compacted else max(min(log, default=0) for log in logs)
    records = {offset: record for log in logs for offset, record in log.items() if offset < end}
    differing = set()
    for log in logs:
        last_offsets = {key: offset for offset, (key, _) in sorted(log.items())}
        for offset, record in records.items():
            is_replaced = is_compacted and last_offsets.get(record[0], -1) > offset
            is_removed = offset not in log and (is_replaced or offset < start)
            if log.get(offset) != record and not is_removed:
                differing.add(offset)
    return sorted(differing)


def self_test() -> list[str]:
    log: Records = {0: (b"a", b"1"), 1: (b"b", b"1"), 2: (b"b", b"2"), 3: (b"c", None)}

    def without(lost: int) -> Records:
        return {offset: record for offset, record in log.items() if offset != lost}
    # Another replica, and where it differs if the topic is compacted, and if not.
    planted: list[tuple[Records, list[int], list[int]]] = [
        (without(0), [0], []), (without(1), [], [1]), (without(2), [2], [2]), (without(3), [3], [3]), ({}, list(log), list(log)),
        (log | {1: (b"b", b"x")}, [1], [1]), (log | {3: (b"c", b"")}, [3], [3]), (log | {4: (b"a", b"2")}, [], []),
    ]
    return [f"the replica {other} is misjudged" for other, *due in planted
            if [differing_offsets([log, other], len(log), is_compacted) for is_compacted in (True, False)] != due]
