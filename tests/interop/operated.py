"""klamm in one namespace of real Kubernetes: an operator's directory and commands, and a load that counts acknowledged records."""

import base64
import contextlib
import itertools
import json
import re
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from typing import IO, Any

from harness import HERE, PEERS_HOME, Mismatch, expect, wait_until
from kubelets import Kubernetes

# Enough that, on five brokers, some partition has each pair of them.
PARTITIONS = 10
# What "a few seconds" may be. A session lasts 9 seconds, and a stale name 30.
STALL_SECONDS_MAX = 6
NODES = "app.kubernetes.io/name=klamm"


class Acknowledgements:
    """The lines of `steady_producer.py`, and when those of each partition came."""

    def __init__(self, output: IO[str]) -> None:
        self.lines: list[str] = []
        self.times: dict[str, list[float]] = {str(partition): [] for partition in range(PARTITIONS)}
        self.reader = threading.Thread(target=self.read, args=(output,), daemon=True)
        self.reader.start()

    def read(self, output: IO[str]) -> None:
        for line in output:
            self.lines.append(line.strip())
            self.times.get(line.split()[0], []).append(time.time())

    def await_progress(self) -> None:
        now = time.time()
        wait_until("acknowledgements from all partitions", lambda: all(times and times[-1] > now for times in self.times.values()), 120)

    def longest_stall(self) -> tuple[float, str]:
        """Its seconds, and where and when it began."""
        seconds, partition, began = max((later - earlier, partition, earlier) for partition, times in self.times.items()
                                        for earlier, later in itertools.pairwise(times))
        return seconds, f"partition {partition} at {time.strftime('%H:%M:%S', time.gmtime(began))}"


class Site:
    """Its namespace enforces the restricted level of pod security, and its pods run on the machines of `pool`."""

    def __init__(self, cluster: Kubernetes, name: str, pool: str) -> None:
        self.cluster, self.name, self.pool = cluster, name, pool
        self.folder = cluster.folder / "sites" / name
        self.folder.mkdir(parents=True)
        cluster.write_kubeconfig(self.folder / "kubeconfig", name)
        cluster.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {
            "name": name, "labels": {"pod-security.kubernetes.io/enforce": "restricted"},
            "annotations": {"scheduler.alpha.kubernetes.io/node-selector": f"pool={pool}"}}})

    def run(self, script: str, seconds: float = 600) -> str:
        return self.cluster.run(script, folder=self.folder, seconds=seconds, KUBECONFIG=f"{self.folder}/kubeconfig")

    def refusal(self, command: str) -> str:
        """The messages of a command that must fail."""
        return self.run(f"if {command} 2>&1; then exit 1; fi")

    def timed(self, script: str) -> float:
        began = time.monotonic()
        self.run(script)
        return time.monotonic() - began

    def until(self, what: str, holds: Callable[[], Any], seconds: float = 300) -> None:
        """Asks once a second, because each kubectl takes a tenth of one."""
        deadline = time.monotonic() + seconds
        while not holds():
            if time.monotonic() > deadline:
                raise Mismatch(f"{what}: not within {seconds} s")
            time.sleep(1)

    def copy(self, name: str, manifest: str, image: str) -> None:
        """The operator's copy of a manifest. A missing image is not asked for anywhere."""
        (self.folder / name).write_text(manifest)
        self.edit(r"^( +)image: klamm$", rf"\1image: {image}\n\1imagePullPolicy: Never", name)

    def edit(self, pattern: str, replacement: str, name: str = "kubernetes.yaml") -> None:
        text, count = re.subn(pattern, replacement, (self.folder / name).read_text(), flags=re.MULTILINE)
        expect(f"the places in {name} that match {pattern!r}", count, 1)
        (self.folder / name).write_text(text)

    def pods(self) -> dict[str, Any]:
        return {pod["metadata"]["name"]: pod for pod in json.loads(self.run(f"kubectl get pods -l {NODES} -o json"))["items"]}

    def identities(self) -> dict[str, str]:
        """The UIDs of the pods that nobody has deleted."""
        return {name: pod["metadata"]["uid"] for name, pod in self.pods().items() if "deletionTimestamp" not in pod["metadata"]}

    def ready(self) -> set[str]:
        return {name for name, pod in self.pods().items() if "deletionTimestamp" not in pod["metadata"]
                and any((it["type"], it["status"]) == ("Ready", "True") for it in pod["status"].get("conditions", []))}

    def await_ready(self, count: int = 3) -> None:
        self.until(f"{count} pods are ready", lambda: self.ready() == {f"klamm-{ordinal}" for ordinal in range(count)})

    def machine_of(self, pod: str) -> str:
        return self.pods()[pod]["spec"]["nodeName"]

    def stored(self, source: str = "kubectl exec klamm-0 -- klamm consume load") -> list[str]:
        return [line.rpartition(" ")[0] for line in self.run(rf"{source} -e -f '%p %o %s\n'").splitlines()]

    def start_producer(self, *more_settings: str) -> subprocess.Popen[str]:
        """It logs in as the guide's application, with the password from that one's Secret."""
        properties = base64.b64decode(self.run(r"kubectl get secret shop-kafka -o jsonpath='{.data.client\.properties}'")).decode()
        password, = re.findall(r'password="(.*)"', properties)
        settings = ["security.protocol=SASL_SSL", f"ssl.ca.location={self.folder}/tls/ca.pem", "sasl.mechanism=SCRAM-SHA-512",
                    "sasl.username=shop", f"sasl.password={password}", *more_settings]
        bootstrap = ",".join(f"klamm-{ordinal}.klamm.{self.name}.svc:9092" for ordinal in range(3))
        with open(self.folder / "producer.log", "w") as log:
            return subprocess.Popen([*self.cluster.inside(), PEERS_HOME / "python/bin/python", HERE / "drivers/steady_producer.py",
                                     bootstrap, "load", str(PARTITIONS), "0.4", *settings],
                                    stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)

    @contextlib.contextmanager
    def under_load(self, what: str, stall_seconds_max: float = STALL_SECONDS_MAX, *settings: str) -> Iterator[Acknowledgements]:
        """librdkafka writes to all partitions with acks=all before, during and after the block. Each record must be stored once,
        where it was acknowledged, and the earlier ones must remain."""
        earlier = self.stored()
        producer = self.start_producer(*settings)
        assert producer.stdin and producer.stdout, "both are pipes"
        acknowledgements = Acknowledgements(producer.stdout)
        with producer.stdin:
            acknowledgements.await_progress()
            yield acknowledgements
            acknowledgements.await_progress()
        producer.wait(150)
        acknowledgements.reader.join()
        *acknowledged, summary = acknowledgements.lines
        expect("the producer's summary", summary, f"sent {len(acknowledged)} left 0")
        self.run("kubectl exec klamm-0 -- klamm cluster wait --timeout 2m")
        stored = self.stored()
        expect("records that are lost or refused", sorted({*earlier, *acknowledged} - set(stored)), [])
        expect("the number of records", len(stored), len(earlier) + len(acknowledged))
        seconds, where = acknowledgements.longest_stall()
        print(f"        {self.name}: {what}: {len(acknowledged)} records, longest stall {seconds:.1f} s", flush=True)
        if seconds > stall_seconds_max:
            raise Mismatch(f"writes stalled for {seconds:.1f} s, in {where}; the limit is {stall_seconds_max} s")

    def describe(self) -> str:
        return self.run(f"""kubectl get pods,pvc -o wide; kubectl get events --sort-by lastTimestamp | tail -n 25; tail producer.log || true
            kubectl logs -l {NODES} --prefix --tail 25 --ignore-errors --request-timeout 10s 2>&1 || true""")
