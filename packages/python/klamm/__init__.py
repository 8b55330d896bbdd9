"""Brokers for tests: each is `klamm serve`, the program that this package installs, as a process of its own.

    import klamm

    with klamm.Broker(topics={"orders": 3}) as broker:
        producer = confluent_kafka.Producer({"bootstrap.servers": broker.bootstrap})

With pytest, the fixture `klamm_bootstrap` has the address of one broker for the whole run.
"""

import contextlib
import os
import shutil
import subprocess
from collections.abc import Mapping
from importlib import metadata
from pathlib import Path
from types import TracebackType
from typing import Self

__all__ = ["Broker", "BrokerError", "program"]

# The user's client properties are for other clusters.
NO_PROPERTIES = {**os.environ, "KLAMM_CLIENT_CONFIG": ""}


class BrokerError(Exception):
    """A broker that did not start or did not stop in order. What klamm said of it is on standard error."""


def program() -> str:
    """The path of the program `klamm` that this package installed."""
    for file in metadata.files("klamm") or []:
        if file.name == "klamm" and file.parent.name == "bin" and Path(file.locate()).exists():
            return str(Path(file.locate()).resolve())
    found = shutil.which("klamm")
    if not found:
        raise BrokerError("the program klamm is not on the PATH: install this package again")
    return found


class Broker:
    """A broker on a free port of 127.0.0.1. It starts empty, and its records are gone when it stops.

    topics     topics to create, each with its number of partitions; clients create others by using them
    settings   keys of Kafka's server.properties, such as {"log.retention.hours": 1}

    It also ends with the Python process, however that ends. Its warnings go to standard error; the environment variable
    KLAMM_LOG=info has it say more.
    """

    bootstrap: str
    """The address for clients: what they call bootstrap.servers."""

    def __init__(self, topics: Mapping[str, int] | None = None, settings: Mapping[str, object] | None = None) -> None:
        klamm = program()
        arguments = [f"--set={key}={written(value)}" for key, value in (settings or {}).items()]
        self._owner = os.getpid()
        self._process = subprocess.Popen(
            ["/bin/sh", str(Path(__file__).with_name("broker.sh")), klamm, *arguments],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, start_new_session=True,
            env={"KLAMM_LOG": "warn", **os.environ},
        )
        assert self._process.stdout, "stdout is a pipe"
        ready = dict(word.partition("=")[::2] for word in self._process.stdout.readline().split())
        try:
            if "listener" not in ready:
                raise BrokerError("klamm serve did not start; standard error has the reason")
            self.bootstrap = ready["listener"]
            for topic, partitions in (topics or {}).items():
                command = [klamm, "topics", "create", topic, "-p", str(partitions), "-b", self.bootstrap]
                done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, env=NO_PROPERTIES)
                if done.returncode != 0:
                    raise BrokerError(done.stderr.strip())
        except BaseException:
            self._end()
            raise

    def stop(self) -> None:
        """Stops the broker and removes its records. Once it has stopped, nothing happens."""
        if self._process.returncode is None and self._end() != 0:
            raise BrokerError(f"klamm serve ended with code {self._process.returncode}; standard error has the reason")

    def _end(self) -> int:
        assert self._process.stdin and self._process.stdout, "both are pipes"
        # A forked worker keeps the pipe open, so a line has to end the broker. Such a worker must not send it.
        if os.getpid() == self._owner and not self._process.stdin.closed:
            with contextlib.suppress(BrokenPipeError):
                os.write(self._process.stdin.fileno(), b"\n")
        self._process.stdin.close()
        self._process.stdout.close()
        return self._process.wait()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.stop()


def written(value: object) -> str:
    """As server.properties has it."""
    return str(value).lower() if isinstance(value, bool) else str(value)
