"""The generated histories of backups and mirrors (tests/it/model/copies), with Apache Kafka as their source and kcat as the judge.

Environment: KLAMM_MODEL_CASES (12): so many histories; KLAMM_SEED (1): that of the first."""

import os
import subprocess

from harness import ROOT, Book, Mismatch, World, klamm, shorten

SHORT_PERIODS = ["group.initial.rebalance.delay.ms=0", "log.initial.task.delay.ms=0", "log.retention.check.interval.ms=200",
                 "log.cleaner.backoff.ms=100", "offsets.topic.num.partitions=2", "transaction.state.log.num.partitions=2"]


def histories(world: World) -> None:
    source = world.broker("kafka", "model-source", [word for setting in SHORT_PERIODS for word in ("--set", setting)])
    environment = {"KLAMM_MODEL_CASES": str(len(world.some(range(12), 2))), **os.environ,
                   "KLAMM": klamm(), "KLAMM_MODEL_SOURCE": source.bootstrap, "KLAMM_MODEL_KCAT": "kcat"}
    done = subprocess.run(["cargo", "test", "--test", "it", "model::copies_have_what_the_source_had_in_a_sample"], cwd=ROOT,
                          env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    if done.returncode != 0 or "1 passed" not in done.stdout:
        raise Mismatch(shorten(done.stdout, 8000))


def cases(world: World, book: Book) -> None:
    if world.target == "klamm":
        book.case("copies of Apache Kafka have what it had", histories, world)
