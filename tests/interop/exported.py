"""The metrics that real processes export in health and in trouble, and histories of them for `promtool test rules`."""

import json
import re
import subprocess
import time
import urllib.request
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from harness import ROOT, KlammBroker, Mismatch, World, expect, free_ports, klamm, klamm_out, shorten, wait_until
from nodes import PATIENCE, Cluster, Node
from stores import Machine

RULES = ROOT / "packages/prometheus/alerts.yml"
NAMES = set(re.findall(r"\w+", RULES.read_text())) | {"kafka_controller_kafkacontroller_activecontrollercount"}
SETTINGS = ["broker.session.timeout.ms=4000", "broker.heartbeat.interval.ms=500", "offsets.topic.num.partitions=1"]
STEP_SECONDS = 30
MINUTES = 70
STARTS = ("process_start_time_seconds", "klamm_copy_start_timestamp_seconds")
SUCCESS = "klamm_copy_last_success_timestamp_seconds"
EXPIRY = "klamm_certificate_expiry_seconds"
HAS_LEADER = "klamm_quorum_has_leader"
ACTIVE = "kafka_controller_kafkacontroller_activecontrollercount"
OFFLINE = "kafka_controller_kafkacontroller_offlinepartitionscount"
UNDER_MIN = "kafka_server_replicamanager_underminisrpartitioncount"
UNCLEAN = "kafka_controller_controllerstats_uncleanleaderelections_total"
IDLE = "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent"
LAG = "klamm_consumergroup_lag_seconds"

# A constant, or a function of the seconds since the history began.
Value = float | Callable[[float], float]


@dataclass(frozen=True)
class Page:
    """One scrape. Its times are relative to that of the scrape."""

    series: dict[str, Value]

    def named(self, prefix: str) -> list[str]:
        return [name for name in self.series if name.startswith(prefix)]

    def total(self, prefix: str) -> float:
        return sum(value for name in self.named(prefix) if not callable(value := self.series[name]))

    def but(self, prefix: str, value: Value) -> Page:
        """With another value in series that the process has exported."""
        if not self.named(prefix):
            raise Mismatch(f"the process exported no {prefix}")
        return Page(self.series | dict.fromkeys(self.named(prefix), value))

    def only(self, *prefixes: str) -> Page:
        return Page({name: self.series[name] for prefix in prefixes for name in self.named(prefix)})

    def replaced(self, old: str, new: str) -> Page:
        return Page({name.replace(old, new): value for name, value in self.series.items()})


def scrape(address: str) -> Page:
    """Empty while the process does not answer."""
    try:
        with urllib.request.urlopen(f"http://{address}/metrics", timeout=10) as answer:
            lines = answer.read().decode().splitlines()
    except OSError:
        return Page({})
    now = time.time()
    series: dict[str, Value] = {name: float(value) for name, value in (line.rsplit(" ", 1) for line in lines if not line.startswith("#"))}
    page = Page(series)
    # The machine of the test may be busy or full.
    series.update(dict.fromkeys(page.named(IDLE), 1))
    series.update(dict.fromkeys(page.named("klamm_log_dir_free_bytes"), page.total("klamm_log_dir_total_bytes")))
    for name in page.named(EXPIRY):
        series[name] = page.total(name) - now
    if page.total(SUCCESS):
        age = now - page.total(SUCCESS)
        series[SUCCESS] = lambda seconds: max(seconds - age, 1)
    return page


def scrape_when(what: str, address: str, holds: Callable[[Page], Any]) -> Page:
    page = Page({})

    def is_found() -> bool:
        nonlocal page
        page = scrape(address)
        return bool(page.series and holds(page))

    wait_until(what, is_found, PATIENCE)
    return page


class WatchedNode(Node):
    def __init__(self, cluster: Cluster, number: int) -> None:
        super().__init__(cluster, number)
        self.metrics = f"127.0.0.1:{free_ports()}"

    def start(self) -> None:
        self.cluster.settings = [*SETTINGS, f"klamm.metrics.listener={self.metrics}"]
        super().start()


class WatchedCluster(Cluster):
    def make_node(self, number: int) -> Node:
        return WatchedNode(self, number)

    def pages_when(self, what: str, holds: Callable[[list[Page]], Any]) -> dict[int, Page]:
        """Of the nodes that run."""
        pages: dict[int, Page] = {}

        def are_found() -> bool:
            pages.update({number: scrape(node.metrics) for number, node in self.nodes.items() if node.is_running()})
            return all(page.series for page in pages.values()) and bool(holds(list(pages.values())))

        wait_until(what, are_found, PATIENCE)
        return pages


def total(pages: Sequence[Page], prefix: str) -> float:
    return sum(page.total(prefix) for page in pages)


def of_command(what: str, words: Sequence[Any], holds: Callable[[Page], Any]) -> Page:
    """`words` end with the flag that takes the address."""
    address = f"127.0.0.1:{free_ports()}"
    process = subprocess.Popen([klamm(), *map(str, words), address], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        return scrape_when(what, address, holds)
    finally:
        process.kill()
        process.wait()


class Recording:
    """Pages of a cluster of three voters and a broker, of standalone nodes, and of the commands that serve metrics."""

    def __init__(self, world: World) -> None:
        self.folder = world.folder / "exported"
        cluster = WatchedCluster(self.folder / "cluster", count=4, is_apart=False)
        standby = world.broker("klamm", "standby", ["--metrics", "127.0.0.1:0", "--topic", "orders:3"])
        try:
            cluster.start()
            self.record_health(cluster, standby)
            self.record_copies(cluster.bootstrap, standby.bootstrap)
            self.record_failures(cluster)
        finally:
            cluster.close()
        self.secured = scrape(world.broker("klamm", "secured", ["--metrics", "127.0.0.1:0", "--tls"]).metrics)
        self.record_tier(world)

    def record_health(self, cluster: WatchedCluster, standby: KlammBroker) -> None:
        cluster.must("topics", "create", "orders", "--replica-assignment", "1:2:3,2:3:1,3:1:2,4:1:2")
        cluster.must("topics", "create", "lone", "--replica-assignment", "4")
        cluster.must("topics", "create", "strict", "--replica-assignment", "1:4", "--config", "min.insync.replicas=2")
        cluster.must("topics", "create", "risky", "--replica-assignment", "3:4")
        for bootstrap, partitions in ((cluster.bootstrap, 4), (standby.bootstrap, 3)):
            for partition in range(partitions):
                klamm_out("produce", "orders", "-p", partition, "--timestamp", "-1h", "-b", bootstrap, given="old\n")
            klamm_out("groups", "reset", "billing", "orders", "--to", "end", "--execute", "-b", bootstrap)
        cluster.await_whole()
        self.healthy = cluster.pages_when("every node has a leader", lambda pages: total(pages, HAS_LEADER) == 4)
        self.standby = scrape(standby.metrics)
        for bootstrap in (cluster.bootstrap, standby.bootstrap):
            klamm_out("groups", "reset", "billing", "orders", "--to", 0, "--execute", "-b", bootstrap)
        self.lagging = cluster.pages_when("a broker reports lag", lambda pages: total(pages, LAG))
        self.standby_lagging = scrape(standby.metrics)
        self.exporter = of_command("the exporter reports lag", ["metrics", "-b", cluster.bootstrap, "--listen"],
                                   lambda page: len(page.named(LAG)) == 4)
        cluster.must("groups", "reset", "billing", "orders", "--to", "end", "--execute")

    def record_copies(self, source: str, target: str) -> None:
        def has_succeeded(page: Page) -> bool:
            return callable(page.series[SUCCESS])

        klamm_out("produce", "copied", "-b", source, given="first\n")
        mirror = ["mirror", "run", "copied", "--from", source, "-b", target]
        backup = ["backup", self.folder / "backup", "copied", "--follow", "-b", source]
        self.mirror = of_command("a round of the mirror", [*mirror, "--metrics"], has_succeeded)
        klamm_out("produce", "copied", "-b", source, given=("x" * 1000 + "\n") * 3000)
        self.restarted_mirror = of_command("the mirror restarts", [*mirror, "--throttle", "1KiB", "--metrics"], bool)
        self.first_backup = of_command("the backup starts", [*backup, "--throttle", "1KiB", "--metrics"], bool)
        expect("successes with a backlog", [has_succeeded(self.restarted_mirror), has_succeeded(self.first_backup)], [False, False])

    def record_failures(self, cluster: WatchedCluster) -> None:
        cluster.nodes[4].kill()
        self.degraded = cluster.pages_when(
            "all know that broker 4 is gone",
            lambda pages: total(pages, OFFLINE) == 1 and total(pages, UNDER_MIN) == 1 and all(it.total(HAS_LEADER) for it in pages)
            and all(it.total("kafka_server_replicamanager_underreplicatedpartitions") for it in (pages[0], pages[2])))
        cluster.nodes[3].kill()
        wait_until("risky is offline", lambda: (cluster.partitions("risky") or {}).get(("risky", 0), {}).get("leader", 3) != 3, PATIENCE)
        cluster.nodes[4].start()
        cluster.await_ready([4])
        cluster.must("cluster", "elect-leaders", "risky", "--unclean", "--execute")
        pages = cluster.pages_when("an unclean election", lambda pages: total(pages, UNCLEAN) and total(pages, ACTIVE) == 1)
        (self.unclean,) = (page for page in pages.values() if page.total(UNCLEAN))
        (leader,) = (number for number, page in pages.items() if page.total(ACTIVE))
        cluster.nodes[leader].kill()
        # Between its attempts at an election, the last voter follows the leader that it has lost.
        voter = cluster.nodes[3 - leader]
        scrape_when("the voter misses its leader", voter.metrics, lambda page: not page.total(HAS_LEADER))
        self.leaderless = cluster.pages_when(
            "the voter has no leader although it is a follower",
            lambda pages: pages[0].named('kafka_server_raftmetrics_current_state{current_state="follower"}') and not total(pages, HAS_LEADER))

    def record_tier(self, world: World) -> None:
        """The store does not listen."""
        machine = Machine(self.folder / "tier", {"AWS_ENDPOINT_URL": f"http://127.0.0.1:{free_ports()}", "AWS_ACCESS_KEY_ID": "test",
                                                 "AWS_SECRET_ACCESS_KEY": "test", "AWS_REGION": "us-east-1"})
        broker = KlammBroker(machine.folder / "data", "--tier", "s3://bucket/tier", "--metrics", "127.0.0.1:0",
                             "--topic", "events,remote.storage.enable=true", env=machine.env)
        world.running.append(broker)
        self.tier_stopped = scrape_when("uploads stop", broker.metrics, lambda page: page.total("klamm_tier_stopped"))


# In a history: the target does not answer, or is no longer a target.
DOWN, REMOVED = Page({}), Page({})


@dataclass
class Target:
    """`pages` has the minute from which each applies. A page that follows DOWN is of a new process."""

    job: str
    instance: str
    pages: dict[float, Page]
    # Further labels, each with a comma before it.
    labels: str = ""

    def input_series(self) -> list[dict[str, str]]:
        names = {name for page in self.pages.values() for name in page.series if name.split("{")[0] in NAMES}
        values: dict[str, list[str]] = {name: [] for name in ("up", *sorted(names))}
        started = 0
        for seconds in range(0, 60 * MINUTES + 1, STEP_SECONDS):
            page = self.pages[max(minute for minute in self.pages if 60 * minute <= seconds)]
            if page is DOWN:
                started = seconds + STEP_SECONDS
            now = {} if page is REMOVED else {**page.series, "up": int(page is not DOWN)}
            for name, earlier in values.items():
                value = started if name in STARTS and name in now else now.get(name)
                absent = "stale" if earlier and earlier[-1] not in ("stale", "_") else "_"
                earlier.append(absent if value is None else f"{value(seconds) if callable(value) else value:f}")
        own = f'job="{self.job}",instance="{self.instance}"{self.labels}'
        return [{"series": name.replace("{", f"{{{own},") if "{" in name else f"{name}{{{own}}}", "values": " ".join(samples)}
                for name, samples in values.items()]


@dataclass
class Firing:
    """`count` alerts with these labels fire from the minute `first` to the minute `last`."""

    alert: str
    job: str
    instance: str
    first: int
    last: int = MINUTES
    count: int = 1

    def sample(self) -> dict[str, Any]:
        labels = {"alertname": f"Klamm{self.alert}", "job": self.job, "instance": self.instance}
        return {"labels": "{" + ",".join(f'{name}="{value}"' for name, value in labels.items() if value) + "}", "value": self.count}


@dataclass
class History:
    """In each minute, nothing fires but what `firing` lists."""

    targets: list[Target]
    firing: list[Firing] = field(default_factory=list)

    def check(self, promtool: Path, file: Path) -> None:
        query = 'count by (alertname, job, instance) (ALERTS{alertstate="firing"})'
        checks = [{"expr": query, "eval_time": f"{minute}m", "exp_samples": [it.sample() for it in self.firing if it.first <= minute <= it.last]}
                  for minute in range(MINUTES + 1)]
        test = {"interval": f"{STEP_SECONDS}s", "input_series": [series for target in self.targets for series in target.input_series()],
                "promql_expr_test": checks}
        # JSON is YAML.
        file.write_text(json.dumps({"rule_files": [str(RULES)], "evaluation_interval": f"{STEP_SECONDS}s", "tests": [test]}))
        done = subprocess.run([promtool, "test", "rules", file], capture_output=True, text=True)
        if done.returncode != 0:
            said = (done.stdout + done.stderr).replace(f"expr: {json.dumps(query)}, ", "")
            raise Mismatch(shorten(re.sub(r"\n+", "\n", said)))
