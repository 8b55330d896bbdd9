"""librdkafka's share consumer, for python_clients.py. See queues.py, class Member."""

from typing import Any

PATIENCE_SECONDS = 30


class ConfluentShares:
    """Members of share groups, by the names that requests give them."""

    library: Any
    bootstrap: str

    def __init__(self) -> None:
        super().__init__()
        self.members: dict[str, Any] = {}
        self.held: dict[str, list[Any]] = {}

    def subscribe(self, name: str, group: str, topic: str, count: int, explicit: bool, strict: bool) -> dict[str, Any]:
        if strict:
            raise ValueError("librdkafka has no acquire mode record_limit")
        self.members[name] = self.library.ShareConsumer({
            "bootstrap.servers": self.bootstrap, "group.id": group, "client.id": name, "fetch.wait.max.ms": 100, "max.poll.records": count,
            "share.acknowledgement.mode": "explicit" if explicit else "implicit"})
        self.members[name].subscribe([topic])
        return {}

    def poll(self, name: str, timeout: int) -> dict[str, Any]:
        held = self.held[name] = list(self.members[name].poll(timeout / 1000))
        for one in held:
            if one.error():
                raise self.library.KafkaException(one.error())
        return {"records": [[one.partition(), one.offset(), one.delivery_count(), one.value().decode()] for one in held]}

    def acknowledge(self, name: str, verdicts: list[int]) -> dict[str, Any]:
        for one, verdict in zip(self.held[name], verdicts):
            self.members[name].acknowledge(one, self.library.AcknowledgeType(verdict))
        return {}

    def commit(self, name: str, waits: bool) -> dict[str, Any]:
        if not waits:
            self.members[name].commit_async()
            return {"outcomes": {}}
        outcomes = self.members[name].commit_sync(PATIENCE_SECONDS)
        return {"outcomes": {of.partition: "" if error is None else str(error) for of, error in outcomes.items()}}

    def quit(self, name: str) -> dict[str, Any]:
        self.members.pop(name).close()
        return {}
