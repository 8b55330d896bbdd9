"""The generated histories of searches by time (tests/it/model/times) in which Apache Kafka takes a turn on the directory.
A run has 12 histories, or 3 in a sample.

Environment: KLAMM_MODEL_EARLIER: the binary of an earlier release, which then takes turns too."""

import os
import subprocess

from harness import PEERS_HOME, ROOT, Book, Mismatch, World, free_ports, klamm, shorten


def histories(count: int) -> None:
    environment = {"KLAMM_MODEL_CASES": str(count), **os.environ, "KLAMM": klamm(), "PEERS_HOME": str(PEERS_HOME),
                   "KLAMM_MODEL_WITH": "Step { action: Kafka", "KLAMM_MODEL_KAFKA_PORT": str(free_ports(2))}
    done = subprocess.run(["cargo", "test", "--test", "it", "model::times_are_found_with_and_without_indexes_in_a_sample"], cwd=ROOT,
                          env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    if done.returncode != 0 or "1 passed" not in done.stdout:
        raise Mismatch(shorten(done.stdout, 8000))


def cases(world: World, book: Book) -> None:
    if world.target == "klamm":
        book.case("the time range indexes hide nothing that Apache Kafka has written", histories, 3 if world.sample else 12)
