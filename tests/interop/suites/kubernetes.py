"""The manifests in an imitation of Kubernetes: they are valid, and no acknowledged record is lost when only the probe holds back a
rollout. The suite `kubectl` runs them on the real thing.

They are validated against Kubernetes' schemas. As root, the pods are imitated in namespaces, and replaced under load with reused
addresses, stale names, empty volumes and slow links. Only the cases of a second rollout run the stop hook. A sample runs one rollout,
and no schemas.
"""

import base64
import contextlib
import json
import os
import re
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path
from typing import Any

from harness import HERE, PEERS_HOME, ROOT, Book, KlammBroker, Mismatch, World, expect, expect_in, shorten, wait_until
from pods import StatefulSet, own_network

MANIFESTS = [ROOT / "packages/kubernetes.yaml", ROOT / "packages/kubernetes-backup.yaml"]
# The first with the label of a pod's ordinal, and the latest.
VERSIONS = ["1.28", "1.37"]
IPV4, IPV6 = "192.0.2.0/24", "2001:db8::/64"
PARTITIONS = 3


def joined_manifests() -> str:
    return "---\n".join(file.read_text() for file in MANIFESTS)


def objects(text: str, versions: list[str]) -> dict[str, Any]:
    """The objects of a manifest that is valid for these versions, by their kind. Their schemas take long to install."""
    python = subprocess.check_output([HERE / "peers/clients", "kubernetes" if versions else "yaml"], text=True).strip()
    done = subprocess.run([python, HERE / "drivers/manifest.py", "/dev/stdin", *versions], input=text, capture_output=True, text=True)
    if done.returncode != 0:
        raise Mismatch(shorten(done.stderr, 4000))
    found = json.loads(done.stdout)
    expect("the kinds", [one["kind"] for one in found],
           ["Service", "PodDisruptionBudget", "StatefulSet", "PersistentVolumeClaim", "CronJob"])
    return {one["kind"]: one for one in found}


def manifest(world: World) -> dict[str, Any]:
    return world.once("manifest", lambda: objects(joined_manifests(), []))


def has_what_pods_assume(world: World) -> None:
    """What only Kubernetes itself would act on."""
    service, budget, nodes, _, backup = (one["spec"] for one in manifest(world).values())
    pod, labels = nodes["template"]["spec"], nodes["template"]["metadata"]["labels"]
    apart, = pod["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
    expect("the selectors", [budget["selector"], nodes["selector"], apart["labelSelector"]], [{"matchLabels": labels}] * 3)
    expect("the Service's name", manifest(world)["Service"]["metadata"]["name"], nodes["serviceName"])
    expect("the Service", service, {"clusterIP": "None", "publishNotReadyAddresses": True, "selector": labels, "ports": service["ports"]})
    expect("starts and evictions", (nodes["podManagementPolicy"], budget["maxUnavailable"]), ("Parallel", 1))
    expect("ports of the machine", [word for word in ("hostPort", "hostNetwork") if word in json.dumps(pod)], [])
    probes = {kind: probe["httpGet"]["path"] for kind, probe in pod["containers"][0].items() if kind.endswith("Probe")}
    expect("the probes", probes, {"readinessProbe": "/in-sync", "livenessProbe": "/health"})
    hook = pod["containers"][0]["lifecycle"]["preStop"]["exec"]["command"][-1]
    expect("the stop hook's syntax errors", subprocess.run(["bash", "-nc", hook], capture_output=True, text=True).stderr, "")
    hook_seconds, = map(int, re.findall(r"SECONDS < (\d+)", hook))
    expect("the seconds for a stop after the hook", pod["terminationGracePeriodSeconds"] - hook_seconds, 300)
    job_labels = backup["jobTemplate"]["spec"]["template"]["metadata"]["labels"]
    expect("the nodes' labels on the backup's pods", job_labels.items() & labels.items(), set())
    expect("overlapping backups", backup["concurrencyPolicy"], "Forbid")


def is_valid() -> None:
    objects(joined_manifests(), VERSIONS)
    try:
        objects(joined_manifests().replace("fsGroup:", "fsGruop:"), VERSIONS)
    except Mismatch as error:
        expect_in("the validator's message", "fsGruop", str(error))
    else:
        raise Mismatch("an unknown field is accepted")


@contextlib.contextmanager
def under_load(nodes: StatefulSet) -> Iterator[None]:
    """librdkafka produces with acks=all before, during and after the block. Each record must be where it was acknowledged."""
    nodes.pods[0].run(f"klamm topics create orders -p {PARTITIONS}")
    settings = [line for line in (nodes.folder / "tls/librdkafka.properties").read_text().splitlines() if line.startswith("s")]
    report = nodes.folder / "acknowledged"

    def await_progress() -> None:
        seen = report.read_text().count("\n")
        wait_until("acknowledgements from all partitions", lambda: {line[0] for line in report.read_text().splitlines()[seen:]}
                   >= set(map(str, range(PARTITIONS))), 120)

    with open(report, "w") as out, subprocess.Popen(
            [*nodes.as_client(), PEERS_HOME / "python/bin/python", HERE / "drivers/steady_producer.py",
             ",".join(f"{nodes.host(ordinal)}:9092" for ordinal in nodes.ordinals), "orders", str(PARTITIONS), "0.05", *settings],
            stdin=subprocess.PIPE, stdout=out, stderr=subprocess.DEVNULL) as producer:
        try:
            await_progress()
            yield
            await_progress()
            producer.communicate(b"\n", 150)
        finally:
            producer.kill()
    nodes.pods[0].run("klamm cluster wait --timeout 120s")
    *acknowledged, summary = report.read_text().splitlines()
    expect("the producer's summary", summary, f"sent {len(acknowledged)} left 0")
    stored = [line.rpartition(" ")[0] for line in nodes.pods[0].run(r"klamm consume orders -e -f '%p %o %s\n'").splitlines()]
    expect("records that are lost or refused", sorted(set(acknowledged) - set(stored)), [])
    expect("the number of records", len(stored), len(acknowledged))


def scenario(world: World, act: Callable[[StatefulSet], None], network: str = IPV4, stale_seconds: float = 1,
             late_seconds: float = 0) -> None:
    """The other pods start `late_seconds` after the first."""
    described, folder = manifest(world)["StatefulSet"], Path(tempfile.mkdtemp(dir=world.folder))
    KlammBroker(folder / "unused", f"--tls={folder}/tls", "--user", "admin").stop()
    secrets = {"klamm-tls": [folder / "tls" / name for name in ("authority.pem", "cluster.secret", "client.properties")]}
    with own_network(), contextlib.closing(StatefulSet(described, folder, secrets, network)) as nodes:
        try:
            nodes.names.stale_seconds = stale_seconds
            nodes.create(0)
            time.sleep(late_seconds)
            nodes.create(*nodes.ordinals[1:])
            nodes.await_ready(*nodes.ordinals)
            wait_until("the nodes have their user", lambda: all("ready node=" in pod.log.read_text() for pod in nodes.pods.values()))
            with under_load(nodes):
                act(nodes)
            nodes.await_ready(*nodes.ordinals)
            nodes.pods[0].run(f"klamm verify -b {nodes.host(0)}:9092")
        except Mismatch as error:
            raise Mismatch(f"{error}{nodes.describe()}") from None


def defaults_and_users(nodes: StatefulSet) -> None:
    run = nodes.pods[0].run
    expect("min.insync.replicas", json.loads(run("klamm configs get topic:orders min.insync.replicas --json"))["value"], "2")
    run("klamm users add shop --generate --client-files /tmp")
    run("klamm acls allow shop produce topic:orders")
    wait_until("the user sees its topic", lambda: run("klamm topics list -F /tmp/client-shop.properties") == "orders\n")


def empty_volumes(nodes: StatefulSet) -> None:
    """Copying the records takes longer than replacing the voter, so a probe that missed either would lose them."""
    records = "".join(f"{base64.b64encode(os.urandom(7500)).decode()}\n" for _ in range(1500))
    nodes.pods[0].run("klamm topics create archive -p 1")
    nodes.pods[0].run("klamm produce archive", records)
    nodes.link_rate = "4mbit"
    nodes.roll(with_claims=True)
    nodes.pods[0].run("klamm cluster wait --timeout 120s")
    expect("the old records", nodes.pods[0].run("klamm consume archive -e"), records)


def exchanged_addresses(nodes: StatefulSet) -> None:
    for ordinal in nodes.ordinals:
        nodes.delete(ordinal, signal.SIGKILL)
    nodes.create(*nodes.ordinals)
    nodes.await_ready(*nodes.ordinals)


def second_rollout(nodes: StatefulSet) -> None:
    """It stops the last pod while the first rollout has stopped another."""
    nodes.delete(1)
    with ThreadPoolExecutor() as pool:
        hook = pool.submit(nodes.pods[2].run_stop_hook)
        expect("the hooks that end while a pod is down", wait([hook], 40).done, set())
        nodes.create(1)
        hook.result()
    expect("whether the other pod is ready after the hook", nodes.pods[1].is_ready(), True)
    nodes.delete(2)
    nodes.create(2)


def offline_partition(nodes: StatefulSet) -> None:
    nodes.pods[0].run("klamm topics create single -p 3 -r 1")
    nodes.delete(2, with_claims=True)
    nodes.create(2)
    only_offline = re.compile(r"1 offline partition: single:\d\n")
    wait_until("the probe names only the partition", lambda: only_offline.fullmatch(nodes.pods[2].probe("readinessProbe")[1]), 120)
    nodes.pods[2].run("klamm consume orders -e")
    nodes.await_ready(0, 1)
    nodes.pods[0].run("klamm topics delete single --execute")
    nodes.await_ready(2)


def cases(world: World, book: Book) -> None:
    book.case("pods start together, keep their names while unready, and expose nothing", has_what_pods_assume, world)
    if not world.sample:
        book.case("the schemas accept the manifests, but no misspelled field", is_valid)
    if world.target != "klamm" or subprocess.run(["unshare", "--mount", "--net", "ip", "link"], capture_output=True).returncode != 0:
        print("SKIPPED  the manifest's pods: they need klamm, root and iproute2", flush=True)
        return
    book.case("a parallel start and a rollout with reused addresses", scenario, world, StatefulSet.roll)
    if world.sample:
        return
    subprocess.run([HERE / "peers/clients", "netcat"], check=True)
    book.case("a pod waits for the others to start, and before it stops", scenario, world, second_rollout, late_seconds=75)
    book.case("a pod waits before it stops, with only IPv6", scenario, world, second_rollout, IPV6)
    book.case("the defaults and a new user, with only IPv6", scenario, world, defaults_and_users, IPV6)
    book.case("a rollout with names that are stale for 30 seconds", scenario, world, StatefulSet.roll, stale_seconds=30)
    book.case("a rollout with empty volumes and slow links", scenario, world, empty_volumes, stale_seconds=5)
    book.case("all pods are killed, and return with exchanged addresses", scenario, world, exchanged_addresses, stale_seconds=30)
    book.case("an offline partition stops a rollout but no client", scenario, world, offline_partition)
