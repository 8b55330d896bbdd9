"""The clusters on which the commands run. Each is started when it is first needed."""

import threading
from enum import Enum

from harness import World, free_ports, wait_until
from nodes import Cluster
from proxied.codec import shared_codec
from proxied.witness import TIMEOUT_MS, Witness

# Groups react quickly, and a producer whose records have old timestamps is soon forgotten.
SETTINGS = [
    "offsets.topic.num.partitions=2", "transaction.state.log.num.partitions=2", "share.coordinator.state.topic.num.partitions=2",
    "group.initial.rebalance.delay.ms=0", "group.consumer.assignment.interval.ms=0", "group.share.assignment.interval.ms=0",
    *(f"group.{kind}.{least}{key}" for kind in ("consumer", "share") for least in ("", "min.")
      for key in ("heartbeat.interval.ms=300", "session.timeout.ms=10000")),
    "group.share.min.record.lock.duration.ms=4000", "group.share.record.lock.duration.ms=4000",
    "producer.id.expiration.check.interval.ms=200", "log.segment.delete.delay.ms=0", "log.index.size.max.bytes=4096",
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS",
    "log.retention.hours=168",
]
FLAGS = [word for setting in SETTINGS for word in ("--set", setting)]
SAFE_DOWNGRADE = 2


class Stage(Enum):
    BROKER = "broker"
    # With transaction.version 1, clients send AddPartitionsToTxn and AddOffsetsToTxn, as they do before Kafka 4.0.
    OLD_TRANSACTIONS = "old-transactions"
    TWO_BROKERS = "two-brokers"
    # Always klamm, and without faults: the other end of a copy.
    COPY_SOURCE = "copy-source"
    COPY_TARGET = "copy-target"


class Stages:
    def __init__(self, world: World) -> None:
        self.world = world
        self.codec = shared_codec(world)
        self.locks = {stage: threading.Lock() for stage in Stage}
        self.witnesses: dict[Stage, Witness] = {}

    def __getitem__(self, stage: Stage) -> Witness:
        with self.locks[stage]:
            if stage not in self.witnesses:
                witness = Witness(self.codec, self.start(stage))
                witness.start_coordinators()
                if stage is Stage.OLD_TRANSACTIONS:
                    lower_transaction_version(witness)
                self.witnesses[stage] = witness
            return self.witnesses[stage]

    def start(self, stage: Stage) -> str:
        name = f"proxied-{stage.value}-{len(self.world.running)}"
        if stage in (Stage.COPY_SOURCE, Stage.COPY_TARGET):
            return self.world.broker("klamm", name, FLAGS).bootstrap
        if stage is not Stage.TWO_BROKERS:
            return self.world.broker(None, name, FLAGS).bootstrap
        if self.world.target == "kafka":
            return self.world.broker("kafka", name, ["--nodes", "2", *FLAGS], free_ports(12)).bootstrap
        cluster = Cluster(self.world.folder / name, count=2, voters=1, settings=SETTINGS, is_apart=False)
        self.world.running.extend(cluster.nodes.values())
        cluster.start()
        return cluster.bootstrap


def lower_transaction_version(witness: Witness) -> None:
    def is_lowered() -> bool:
        features = witness.must("ApiVersions", 3, clientSoftwareName="witness", clientSoftwareVersion="1")["finalizedFeatures"]
        return any(feature["name"] == "transaction.version" and feature["maxVersionLevel"] == 1 for feature in features)

    update = {"feature": "transaction.version", "maxVersionLevel": 1, "upgradeType": SAFE_DOWNGRADE}
    witness.must("UpdateFeatures", 1, timeoutMs=TIMEOUT_MS, featureUpdates=[update], validateOnly=False)
    wait_until("the broker has transaction.version 1", is_lowered)
