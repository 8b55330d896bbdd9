"""A real Prometheus scrapes a broker under load, and every query of the dashboards that is about Kafka finds a series.

Prometheus is Debian's. It is unpacked and not installed, so that no service of the system's is started."""

import json
import re
import subprocess
import threading
import time
import urllib.parse
import urllib.request
from pathlib import Path
from typing import Any

from harness import PEERS_HOME, ROOT, Book, Mismatch, World, expect, free_ports, klamm_out, run_klamm, wait_until

# What Strimzi's scrape configuration adds to each series, and what the dashboards' variables stand for.
LABELS = {
    "namespace": "kafka",
    "strimzi_io_cluster": "my-cluster",
    "strimzi_io_name": "my-cluster-kafka",
    "kubernetes_pod_name": "my-cluster-kafka-0",
    "pod": "my-cluster-kafka-0",
    "container": "kafka",
}
VARIABLES = {
    "kubernetes_namespace": "kafka",
    "strimzi_cluster_name": "my-cluster",
    "kafka_broker": ".*",
    "kraft_node": ".*",
    "kafka_topic": ".+",
    "kafka_partition": ".*",
    "job": "kafka",
    "topic": ".*",
}
CONFIG = """
global: {scrape_interval: 1s, scrape_timeout: 1s}
scrape_configs:
  - job_name: kafka
    static_configs:
      - targets: ["%s"]
        labels: %s
"""


def installed() -> Path:
    """The folder with Debian's `prometheus` and `promtool`."""
    home = PEERS_HOME / "prometheus"
    if not (home / "usr/bin/prometheus").exists():
        home.mkdir(parents=True, exist_ok=True)
        subprocess.run(["apt-get", "-qq", "update"], check=True, capture_output=True)
        subprocess.run(["apt-get", "-qq", "download", "prometheus"], check=True, capture_output=True, cwd=home)
        (package,) = home.glob("prometheus_*.deb")
        subprocess.run(["dpkg-deb", "-x", package, home], check=True)
        package.unlink()
    return home / "usr/bin"


class Prometheus:
    """A Prometheus that scrapes one broker."""

    def __init__(self, programs: Path, folder: Path, target: str) -> None:
        folder.mkdir()
        config = folder / "prometheus.yml"
        config.write_text(CONFIG % (target, json.dumps(LABELS)))
        self.address = f"127.0.0.1:{free_ports()}"
        with open(folder / "log", "wb") as log:
            self.process = subprocess.Popen(
                [programs / "prometheus", f"--config.file={config}", f"--storage.tsdb.path={folder / 'data'}",
                 f"--web.listen-address={self.address}"],
                stdout=log, stderr=log, start_new_session=True)

    def query(self, expression: str) -> list[Any]:
        wanted = urllib.parse.urlencode({"query": expression})
        with urllib.request.urlopen(f"http://{self.address}/api/v1/query?{wanted}", timeout=10) as answer:
            return json.load(answer)["data"]["result"]

    def has(self, expression: str) -> bool:
        try:
            return bool(self.query(expression))
        except OSError:
            return False

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait(20)


class Load:
    """Somebody who produces and reads for as long as it runs."""

    def __init__(self, bootstrap: str) -> None:
        self.is_over = threading.Event()
        self.thread = threading.Thread(target=self.run, args=(bootstrap,), daemon=True)
        self.thread.start()

    def run(self, bootstrap: str) -> None:
        while not self.is_over.wait(0.1):
            run_klamm("produce", "orders", "-b", bootstrap, given="one\ntwo\nthree\n" * 100)
            run_klamm("consume", "orders", "-g", "readers", "-e", "-c", "200", "-b", bootstrap)

    def stop(self) -> None:
        self.is_over.set()
        self.thread.join()


def dashboards() -> list[tuple[str, str]]:
    """The queries that are about Kafka."""
    rows = (line.split("\t") for line in (ROOT / "testdata/dashboards.tsv").read_text().splitlines() if not line.startswith("#"))
    return [(row[0], row[1]) for row in rows if len(row) == 2]


def asked(prometheus: Prometheus, dashboard: str) -> None:
    """Each query finds a series; those of rates need two scrapes."""
    missing = [query for name, query in dashboards() if name == dashboard]
    deadline = time.monotonic() + 30
    while missing and time.monotonic() < deadline:
        filled = [(query, re.sub(r"\$(\w+)", lambda found: VARIABLES[found[1]], query)) for query in missing]
        missing = [query for query, expression in filled if not prometheus.has(expression)]
        time.sleep(0.5)
    if missing:
        raise Mismatch("no series for\n    " + "\n    ".join(missing))


def well_formed(programs: Path, address: str) -> None:
    with urllib.request.urlopen(f"http://{address}/metrics", timeout=10) as answer:
        page = answer.read()
    checked = subprocess.run([programs / "promtool", "check", "metrics"], input=page, capture_output=True)
    # 3 is a matter of taste: Kafka's names are older than Prometheus' rules for names.
    if checked.returncode not in (0, 3):
        raise Mismatch(checked.stderr.decode())


def rules_are_valid(programs: Path) -> None:
    checked = subprocess.run([programs / "promtool", "check", "rules", ROOT / "packages/prometheus/alerts.yml"], capture_output=True, text=True)
    if checked.returncode != 0:
        raise Mismatch(checked.stdout + checked.stderr)


def counted(prometheus: Prometheus, bootstrap: str) -> None:
    """What Prometheus has is what the broker says elsewhere."""
    end = json.loads(klamm_out("offsets", "get", "orders:0", "--json", "-b", bootstrap).splitlines()[0])

    def holds() -> bool:
        (series,) = prometheus.query('kafka_topic_partition_current_offset{topic="orders"}')
        return int(series["value"][1]) == end["offset"]

    wait_until(f"the end of orders is {end['offset']}", holds, 10)
    (up,) = prometheus.query("up")
    expect("the last scrape", up["value"][1], "1")


def cases(world: World, book: Book) -> None:
    programs = installed()
    book.case("promtool accepts the alerts", rules_are_valid, programs)
    address = f"127.0.0.1:{free_ports()}"
    broker = world.broker("klamm", "watched", ["--metrics", address, "--set", "group.initial.rebalance.delay.ms=0"])
    prometheus = Prometheus(programs, world.folder / "prometheus", address)
    try:
        load = Load(broker.bootstrap)
        try:
            wait_until("Prometheus has scraped the broker", lambda: prometheus.has("up == 1"), 30)
            for dashboard in dict.fromkeys(name for name, _ in dashboards()):
                book.case(f"every query of {dashboard} about Kafka finds a series", asked, prometheus, dashboard)
            book.case("promtool can read the page", well_formed, programs, address)
        finally:
            load.stop()
        book.case("the numbers are the broker's", counted, prometheus, broker.bootstrap)
    finally:
        prometheus.stop()
