"""The guide for Kubernetes on real Kubernetes, under a load that counts acknowledged records.

Commands are taken from the page. The groups of cases run side by side, each in a namespace, and a case builds on those before it;
together they take about a quarter of an hour on two cores. `--only` selects a group:

    rollouts:   two rollouts at once, an image that a machine lacks, and two deleted pods, all with an election every ten seconds
    scaling:    up to five pods, a rollout, down by mistake, and down by the guide
    upgrade:    from the manifest, image and guide of the last release; then a memory limit, a new Secret and a lost volume
    volumes:    larger claims, the backup job, and deleting all pods
    machines:   pods that start minutes apart, drains, and dead machines with a local and a network volume
    outages:    the limit of the stop hook, a node without the quorum, a wrong authority, and an offline partition

librdkafka writes to ten partitions with acks=all, and each record must be stored once, where it was acknowledged. No partition may go
without an acknowledgement for more than 6 seconds. The limit is 15 for a dead machine, with a `socket.timeout.ms` of 5 seconds. Where
the quorum is stopped, it is 60, or 120 if the test keeps it stopped for a while.

Kubernetes 1.34.3 comes from conda-forge, and runs with Debian's containerd, under the restricted level of pod security. Each machine is
a kubelet in nested namespaces. Pods and clients have different CoreDNS servers, which cache for 30 seconds. There is no kube-proxy,
registry, network policy or storage driver: no volume really grows, and a network volume is a directory that all machines share.

The cluster has its own namespaces and child cgroups, and no route out. Only its folder and its network's settings are writable.
`drivers/sandbox.py` removes it, also after the test is killed.

Needs root, x86-64 and cgroups of version 1, and is skipped otherwise. A sample leaves it out."""

import contextlib
import json
import platform
import re
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from harness import ROOT, Book, KlammBroker, Mismatch, Skipped, World, expect, expect_in, klamm, klamm_out
from kubelets import Kubernetes, host_settings
from operated import PARTITIONS, STALL_SECONDS_MAX, Site
from suites.deployment import blocks
from suites.packages import make, run
from suites.platforms import printed_path
from suites.replacing import RELEASED, released_binary

GUIDE = "servers/kubernetes.md"
NEW, OLD = "klamm:new", "klamm:old"
# The guide's promises, in seconds.
HOOK_SECONDS = 240
RESTART_SECONDS_MAX = 60
FAILOVER_SECONDS_MAX = 15
# A pod that does not wait is gone sooner than another could have become ready.
QUICK_SECONDS_MAX = 30
# By default, librdkafka waits a minute for a machine that has fallen silent.
SHORT_TIMEOUT = "socket.timeout.ms=5000"


def guide(heading: str, number: int = 0) -> str:
    return blocks(GUIDE, heading)[number]


def released(path: str) -> str:
    return subprocess.check_output(["git", "show", f"{RELEASED}:{path}"], cwd=ROOT, text=True)


def expect_quick(what: str, seconds: float) -> None:
    print(f"        {what}: {seconds:.0f} s", flush=True)
    if seconds > QUICK_SECONDS_MAX:
        raise Mismatch(f"{what} took {seconds:.0f} s")


def make_secrets(site: Site, name: str = "tls", binary: str = "") -> None:
    """The guide's first block, on a free port."""
    KlammBroker(site.folder / f"unused-{name}", f"--tls={site.folder}/{name}", "--user", "admin", binary=binary).stop()


def prepare(site: Site) -> None:
    make_secrets(site)
    site.copy("kubernetes.yaml", (ROOT / "packages/kubernetes.yaml").read_text(), NEW)


def add_application(site: Site) -> None:
    site.run(guide("Starting three nodes", 2))
    site.run(f"kubectl exec klamm-0 -- sh -c 'klamm topics create load -p {PARTITIONS} && klamm acls allow shop produce topic:load'")


def three_nodes_start(site: Site) -> None:
    prepare(site)
    site.run(guide("Starting three nodes", 1))
    add_application(site)


def three_nodes_start_with_frequent_elections(site: Site) -> None:
    """So each restarted pod meets an election while clients have its old address."""
    prepare(site)
    site.edit(r"^( +)- \{name: KAFKA_MIN_INSYNC.*$", r'\g<0>\n\1- {name: KAFKA_LEADER_IMBALANCE_CHECK_INTERVAL_SECONDS, value: "10"}')
    site.run(guide("Starting three nodes", 1))
    add_application(site)


def await_replacement(site: Site, pod: str, before: dict[str, str]) -> None:
    site.until(f"{pod} is replaced", lambda: site.identities().get(pod) not in (None, before[pod]))


def delete_pods(site: Site, *pods: str) -> float:
    """The seconds until all have been replaced. kubectl's own wait can miss a pod that is replaced at once."""
    before, began = site.identities(), time.monotonic()
    site.run(f"kubectl delete pods --wait=false {' '.join(pods)}")
    for pod in pods:
        await_replacement(site, pod, before)
    return time.monotonic() - began


def a_second_rollout_begins_while_a_pod_restarts(site: Site) -> None:
    with site.under_load("two rollouts"):
        before = site.identities()
        site.run("kubectl rollout restart statefulset/klamm")
        await_replacement(site, "klamm-1", before)
        site.run("kubectl rollout restart statefulset/klamm; kubectl rollout status statefulset/klamm")


def a_second_rollout_begins_as_a_pod_is_told_to_stop(site: Site) -> None:
    """Both pods find the cluster whole."""
    with site.under_load("two rollouts within a second"):
        site.run("""kubectl rollout restart statefulset/klamm
            kubectl wait --for=jsonpath='{.metadata.deletionTimestamp}' pod/klamm-1 --timeout=5m
            kubectl rollout restart statefulset/klamm; kubectl rollout status statefulset/klamm""")


def an_image_that_one_machine_lacks_is_rolled_back(site: Site) -> None:
    site.cluster.tag_image(site.machine_of("klamm-2"), NEW, "klamm:rare")
    with site.under_load("a missing image"):
        before = site.identities()
        site.edit(NEW, "klamm:rare")
        site.run("kubectl apply -f kubernetes.yaml")
        await_replacement(site, "klamm-1", before)
        site.until("klamm-1 lacks its image", lambda: "ErrImageNeverPull" in json.dumps(site.pods()["klamm-1"]))
        site.edit("klamm:rare", NEW)
        site.run("kubectl apply -f kubernetes.yaml; sleep 20")
        expect_quick("deleting a pod that does not start", delete_pods(site, "klamm-1"))
        site.run("kubectl rollout status statefulset/klamm")
    expect("the images", {pod["spec"]["containers"][0]["image"] for pod in site.pods().values()}, {NEW})


def two_deleted_pods_stop_in_turn(site: Site) -> None:
    with site.under_load("two deleted pods"):
        delete_pods(site, "klamm-2", "klamm-1")
        site.await_ready()


def replicas_by_broker(site: Site) -> dict[int, int]:
    metric = "wget -q -O - http://127.0.0.1:9404/metrics | grep ^kafka_server_replicamanager_partitioncount"
    return {int(pod.removeprefix("klamm-")): int(site.run(f"kubectl exec {pod} -- {metric}").split()[1]) for pod in site.pods()}


def nodes_with_role(site: Site, *roles: str) -> list[int]:
    members = map(json.loads, site.run("kubectl exec klamm-0 -- klamm cluster quorum --json").splitlines())
    return sorted(member["node"] for member in members if member.get("role") in roles)


def two_further_pods_are_brokers_and_get_replicas(site: Site) -> None:
    with site.under_load("scaling up"):
        site.edit("replicas: 3", "replicas: 5")
        site.run(guide("Scaling"))
    expect("the voters", nodes_with_role(site, "leader", "voter"), [0, 1, 2])
    expect("the brokers with replicas", [broker for broker, count in replicas_by_broker(site).items() if count], [0, 1, 2, 3, 4])
    expect("the controller's port on a broker", site.run("kubectl exec klamm-3 -- netstat -ltn | grep -c :9093 || true"), "0\n")


def five_pods_are_restarted(site: Site) -> None:
    with site.under_load("a rollout of five pods"):
        site.run("kubectl rollout restart statefulset/klamm; kubectl rollout status statefulset/klamm")


def pods_that_were_removed_too_early_return(site: Site) -> None:
    """One of them stops at once, and the other waits for it."""
    with site.under_load("scaling down by mistake"):
        site.run("kubectl scale statefulset/klamm --replicas 3; sleep 30; kubectl apply -f kubernetes.yaml")
        site.await_ready(5)


def two_pods_are_removed(site: Site) -> None:
    with site.under_load("scaling down"):
        site.edit("replicas: 5", "replicas: 3")
        # A list with && does not end a script by itself.
        seconds = site.timed(f"{{ {guide('Scaling', 1)} }} || exit")
    if seconds > HOOK_SECONDS:
        raise Mismatch(f"scaling down took {seconds:.0f} s, so a pod without replicas has waited")
    expect("the claims", site.run("kubectl get pvc -o name").split(), [f"persistentvolumeclaim/data-klamm-{n}" for n in range(3)])
    expect("the pods", site.ready(), {"klamm-0", "klamm-1", "klamm-2"})


def three_nodes_of_the_last_release_start(site: Site) -> None:
    make_secrets(site, binary=released_binary())
    site.copy("kubernetes.yaml", released("packages/kubernetes.yaml"), OLD)
    site.run(re.findall(r"^```sh\n(.*?)^```$", released(f"docs/{GUIDE}"), re.DOTALL | re.MULTILINE)[0])
    add_application(site)


def upgrade(site: Site) -> None:
    before = site.identities()
    site.run(guide("Rolling upgrade"))
    expect("the pods that were not replaced", before.items() & site.identities().items(), set())


def manifest_and_image_are_upgraded(site: Site) -> None:
    with site.under_load("the upgrade"):
        site.copy("kubernetes.yaml", (ROOT / "packages/kubernetes.yaml").read_text(), NEW)
        upgrade(site)
    expect("the versions", {site.run(f"kubectl exec {pod} -- klamm --version") for pod in site.pods()}, {klamm_out("--version").decode()})


def memory_is_limited(site: Site) -> None:
    state_bytes = [float(line.split()[-1]) for line in site.run(guide("Limiting memory")).splitlines()]
    if not 0 < sum(state_bytes) * 2.5 < 128 << 20:
        raise Mismatch(f"the stored state is {state_bytes}")
    with site.under_load("a memory limit"):
        site.edit(r"^( +)requests: \{cpu: 250m, memory: 512Mi\}", r"\1requests: {cpu: 250m, memory: 128Mi}\n\1limits: {memory: 128Mi}")
        upgrade(site)
    for pod in site.pods():
        expect_in(f"the log of {pod}", "128 MiB", site.run(f"kubectl logs {pod} | grep -i memory"))
    # More than the limit passes through each node.
    site.run("""kubectl exec klamm-0 -- klamm topics create bulk -p 3
        head -c 150000000 /dev/urandom | base64 -w 10000 > bulk; kubectl exec -i klamm-0 -- klamm produce bulk < bulk""")
    expect("the bytes read back", site.run("kubectl exec klamm-1 -- klamm consume bulk -e | wc -c"), site.run("wc -c < bulk"))
    site.run("kubectl exec klamm-0 -- klamm topics delete bulk --execute; rm bulk")
    expect_no_restarts(site)


def expect_no_restarts(site: Site) -> None:
    expect("the restarts of containers", [pod["status"]["containerStatuses"][0]["restartCount"] for pod in site.pods().values()], [0] * 3)


def the_secret_is_changed(site: Site) -> None:
    old_login = (site.folder / "tls/client.properties").read_text()
    with site.under_load("a new Secret", RESTART_SECONDS_MAX):
        site.run(f"{guide('Changing the Secret')}{{ {guide('Changing the Secret', 1)} }} || exit")
    for pod in site.pods():
        expect(f"the secret of {pod}", site.run(f"kubectl exec {pod} -- cat /etc/kafka/secrets/cluster.secret"),
               (site.folder / "tls/cluster.secret").read_text())
        site.run(f"kubectl exec {pod} -- klamm topics list")
    (site.folder / "old.properties").write_text(old_login)
    site.run("kubectl exec -i klamm-0 -- tee /tmp/old.properties < old.properties")
    expect_in("the old password's error", "uthentication",
              site.refusal("kubectl exec klamm-0 -- klamm topics list -b localhost:9092 -F /tmp/old.properties"))
    edit = """kubectl patch secret klamm-tls -p '{"stringData": {"cluster.secret": "x"}}'"""
    expect_in("an edit's error", "immutable", site.refusal(edit))


def delete_volume(site: Site, pod: str) -> None:
    """The guide's command, and its remedy for a pod that came before its claim had gone."""
    delete, _ = guide("Replacing a lost volume").replace("klamm-2", pod).splitlines()
    site.run(f"{delete}; sleep 10; kubectl get pvc data-{pod} || kubectl delete pod {pod}")


def replace_volume(site: Site, lost: str, other: str) -> None:
    _, wait = guide("Replacing a lost volume").replace("klamm-0", other).splitlines()
    volume = f"kubectl get pvc data-{lost} --ignore-not-found -o jsonpath='{{.spec.volumeName}}'"
    before = site.run(volume)
    delete_volume(site, lost)
    site.run(wait)
    site.await_ready()
    if site.run(volume) == before:
        raise Mismatch(f"{lost} still has {before}")


def a_lost_volume_is_replaced(site: Site) -> None:
    """All later commands run in this pod, so it must know the password of `admin`."""
    with site.under_load("a lost volume"):
        replace_volume(site, "klamm-0", "klamm-1")


def the_volumes_are_enlarged(site: Site) -> None:
    """No driver acts on the claims."""
    with site.under_load("larger volumes"):
        before = site.identities()
        site.edit("storage: 20Gi", "storage: 40Gi")
        expect_in("the error of a plain apply", "Forbidden", site.refusal("kubectl apply -f kubernetes.yaml"))
        site.run(guide("Enlarging the volumes") + "kubectl rollout status statefulset/klamm")
        expect("the pods", site.identities(), before)
        expect("the claims", site.run("kubectl get pvc -o jsonpath='{.items[*].spec.resources.requests.storage}'"), "40Gi 40Gi 40Gi")
        site.run("kubectl rollout restart statefulset/klamm; kubectl rollout status statefulset/klamm")
        expect("the pods that were not replaced", before.items() & site.identities().items(), set())


def the_job_makes_and_continues_a_backup(site: Site) -> None:
    site.copy("kubernetes-backup.yaml", (ROOT / "packages/kubernetes-backup.yaml").read_text(), NEW)
    site.cluster.add_volumes("pool", site.pool, 1, "50Gi")
    site.run("kubectl exec klamm-0 -- klamm consume load -g billing -c 1")
    with site.under_load("a backup"):
        expect_in("the job's report", "load", site.run(guide("Backups")))
    site.edit(r'schedule: ".*"', 'schedule: "* * * * *"', "kubernetes-backup.yaml")
    site.run("kubectl delete jobs --all; kubectl apply -f kubernetes-backup.yaml")
    site.until("a scheduled job completes", lambda: "1" in site.run("kubectl get jobs -o jsonpath='{.items[*].status.succeeded}'"))
    volume = site.run("kubectl get pvc klamm-backup -o jsonpath='{.spec.volumeName}'")
    site.run("kubectl delete cronjob klamm-backup --cascade=foreground")
    backup = site.cluster.folder / "volumes" / volume / "klamm"
    expect("the backup's records", sorted(site.stored(f"{Path(klamm()).resolve()} consume load -d {backup}")), sorted(site.stored()))
    expect_in("the backup's groups", b"billing", klamm_out("groups", "list", "-d", backup))


def all_pods_are_deleted_quickly(site: Site) -> None:
    with site.under_load("all pods deleted", RESTART_SECONDS_MAX):
        expect_quick("deleting all pods", delete_pods(site, "klamm-0", "klamm-1", "klamm-2"))
        site.await_ready()
    # The first one is gone before the others are deleted, and does not return.
    with site.under_load("scaling to no pods", 2 * RESTART_SECONDS_MAX):
        site.run("kubectl scale statefulset/klamm --replicas 2; kubectl wait --for=delete pod/klamm-2 --timeout=5m")
        expect_quick("deleting the last two pods", site.timed("kubectl delete statefulset klamm --cascade=foreground"))
        site.run("kubectl apply -f kubernetes.yaml; kubectl rollout status statefulset/klamm")


def three_pods_start_minutes_apart(site: Site) -> None:
    """Each waits for longer than the minute after which a node gives up by default."""
    def add_machines() -> None:
        for _ in range(2):
            time.sleep(75)
            site.cluster.add_machine(site.pool, 1)

    site.cluster.add_machine(site.pool, 1)
    with ThreadPoolExecutor() as pool:
        added = pool.submit(add_machines)
        three_nodes_start(site)
        added.result()
    expect_no_restarts(site)


def a_second_drain_waits_for_the_first(site: Site) -> None:
    first, second = site.machine_of("klamm-1"), site.machine_of("klamm-0")
    with site.under_load("two drains"):
        site.run(f"kubectl drain {first} --delete-emptydir-data")
        expect_in("the second drain", "disruption budget", site.refusal(f"kubectl drain {second} --delete-emptydir-data --timeout 10s"))
        site.run(f"kubectl uncordon {first}; kubectl drain {second} --delete-emptydir-data; kubectl uncordon {second}")
        site.await_ready()


def remove_dead_machine(site: Site) -> None:
    before = site.identities()
    # After its last restart, the pod may not lead any partition yet.
    site.run("kubectl exec klamm-0 -- klamm cluster elect-leaders; sleep 5")
    site.cluster.kill_machine(site.machine_of("klamm-2"))
    site.until("Kubernetes notices", lambda: "klamm-2" not in site.ready())
    site.run(guide("Replacing a dead machine"))
    await_replacement(site, "klamm-2", before)


def a_dead_machine_takes_its_volume_along(site: Site) -> None:
    """The new volume can be mounted on any machine."""
    site.cluster.add_machine(site.pool, 0)
    site.cluster.add_volumes("pool", site.pool, 1)
    with site.under_load("a dead machine", FAILOVER_SECONDS_MAX, SHORT_TIMEOUT):
        remove_dead_machine(site)
        replace_volume(site, "klamm-2", "klamm-0")


def a_network_volume_outlives_its_machine(site: Site) -> None:
    site.cluster.add_machine(site.pool, 0)
    with site.under_load("a dead machine with a network volume", FAILOVER_SECONDS_MAX, SHORT_TIMEOUT):
        remove_dead_machine(site)
        site.await_ready()


def three_nodes_start_on_their_own_machines(site: Site) -> None:
    for _ in range(3):
        site.cluster.add_machine(site.pool, 2)
    three_nodes_start(site)


def probe(site: Site, pod: str) -> str:
    return site.run(guide("Continuing a stopped rollout").replace("klamm-2", pod))


def a_pod_waits_four_minutes_and_the_last_one_fails_its_probe(site: Site) -> None:
    with site.under_load("an outage after four minutes", 2 * RESTART_SECONDS_MAX) as acknowledgements:
        site.run(f"kubectl cordon -l pool={site.pool}; kubectl delete pod klamm-1")
        seconds = site.timed("kubectl delete pod klamm-2")
        if not HOOK_SECONDS <= seconds <= HOOK_SECONDS + RESTART_SECONDS_MAX:
            raise Mismatch(f"klamm-2 stopped after {seconds:.0f} s")
        stall_seconds, where = acknowledgements.longest_stall()
        if stall_seconds > STALL_SECONDS_MAX:
            raise Mismatch(f"before it stopped, writes stalled for {stall_seconds:.1f} s, in {where}")
        site.until("klamm-0 is unready", lambda: not site.ready(), QUICK_SECONDS_MAX)
        expect_in("its probe", "has not heard from the quorum", probe(site, "klamm-0"))
        site.run(f"kubectl uncordon -l pool={site.pool}")
        site.await_ready()


def a_pod_with_another_authority_is_replaced(site: Site) -> None:
    make_secrets(site, "other")
    replace_secret = guide("Changing the Secret", 1).partition(" &&\n  kubectl scale")[0] + " || exit\n"
    with site.under_load("a wrong authority"):
        site.run(replace_secret.replace("tls/", "other/") + "kubectl delete pod klamm-2; sleep 75")
        log = site.run("kubectl logs klamm-2")
        expect_in("the log", "certificate", log)
        expect("its advice of a restore", [line for line in log.splitlines() if "restore" in line], [])
        site.run(replace_secret)
        expect_quick("deleting a pod that is locked out", delete_pods(site, "klamm-2"))
        site.await_ready()


def an_offline_partition_is_named_and_a_wait_can_be_ended(site: Site) -> None:
    site.run("kubectl exec klamm-0 -- klamm topics create single -p 3 -r 1")
    with site.under_load("an offline partition"):
        delete_volume(site, "klamm-2")
        site.run("kubectl wait --for=jsonpath='{.status.phase}'=Running pod/klamm-2 --timeout=5m; sleep 30")
        only_offline = re.compile(r"\n\n1 offline partition: single:\d\n$")
        site.until("the probe names only the partition", lambda: only_offline.search(probe(site, "klamm-2")))
        before = site.identities()
        site.run("kubectl delete pod klamm-1 --wait=false; sleep 15; kubectl exec klamm-1 -- kill 1")
        site.until("klamm-1 is replaced", lambda: site.identities().get("klamm-1") not in (None, before["klamm-1"]), QUICK_SECONDS_MAX)
        site.run("kubectl exec klamm-0 -- klamm topics delete single --execute")
        site.await_ready()


# The groups that cordon or kill machines have their own.
SHARED_POOL = ["rollouts", "scaling", "upgrade", "volumes"]
GROUPS: dict[str, list[Callable[[Site], None]]] = {
    "rollouts": [three_nodes_start_with_frequent_elections, a_second_rollout_begins_while_a_pod_restarts,
                 a_second_rollout_begins_as_a_pod_is_told_to_stop, an_image_that_one_machine_lacks_is_rolled_back,
                 two_deleted_pods_stop_in_turn],
    "scaling": [three_nodes_start, two_further_pods_are_brokers_and_get_replicas, five_pods_are_restarted,
                pods_that_were_removed_too_early_return, two_pods_are_removed],
    "upgrade": [three_nodes_of_the_last_release_start, manifest_and_image_are_upgraded, memory_is_limited, the_secret_is_changed,
                a_lost_volume_is_replaced],
    "volumes": [three_nodes_start, the_volumes_are_enlarged, the_job_makes_and_continues_a_backup, all_pods_are_deleted_quickly],
    "machines": [three_pods_start_minutes_apart, a_second_drain_waits_for_the_first, a_dead_machine_takes_its_volume_along,
                 a_network_volume_outlives_its_machine],
    "outages": [three_nodes_start_on_their_own_machines, a_pod_waits_four_minutes_and_the_last_one_fails_its_probe,
                a_pod_with_another_authority_is_replaced, an_offline_partition_is_named_and_a_wait_can_be_ended],
}


def title(group: str, case: Callable[[Site], None]) -> str:
    return f"{group}: {case.__name__.replace('_', ' ')}"


def with_logs(case: Callable[[Site], None], site: Site) -> None:
    try:
        case(site)
    except Mismatch as failure:
        raise Mismatch(f"{failure}\n{site.describe()}") from None


def run_group(book: Book, cluster: Kubernetes, group: str) -> None:
    site = Site(cluster, group, "shared" if group in SHARED_POOL else group)
    for case in GROUPS[group]:
        book.case(title(group, case), with_logs, case, site)


def released_image(folder: Path) -> Path:
    """Packed by the script of that release."""
    folder.mkdir(parents=True)
    run("git", "archive", "-o", folder / "source.tar", RELEASED, cwd=ROOT)
    run("tar", "-xf", "source.tar", cwd=folder)
    run("strip", "-o", folder / "klamm", released_binary())
    return printed_path(folder / "packages/image", "--binary", folder / "klamm", folder)


def start(world: World, cluster: Kubernetes, groups: list[str]) -> None:
    cluster.add_image(NEW, make("image", world.folder / "kubectl-new"))
    if "upgrade" in groups:
        cluster.add_image(OLD, released_image(world.folder / "kubectl-old"))
    cluster.start()
    print(f"        Kubernetes {json.loads(cluster.run('kubectl version -o json'))['serverVersion']['gitVersion']}", flush=True)
    if set(groups) & set(SHARED_POOL):
        for _ in range(5):
            cluster.add_machine("shared", len(SHARED_POOL) + 1)


def nothing_is_left(cluster: Kubernetes, before: dict[str, Any]) -> None:
    expect("the host's settings", host_settings(), before)
    expect("what is left of the cluster", cluster.remains(), [])


def cases(world: World, book: Book) -> None:
    groups = [group for group, members in GROUPS.items() if any(book.selects(title(group, case)) for case in members)]
    if world.target != "klamm" or not groups:
        return
    before = host_settings()
    try:
        if platform.machine() != "x86_64":
            raise Skipped("it needs x86-64")
        cluster = Kubernetes(world.folder / "kubernetes")
    except Skipped as reason:
        book.skip("Kubernetes in namespaces of its own", reason)
        return
    # The cluster ends first, so that an interrupted run does not wait for its groups.
    with ThreadPoolExecutor(len(groups)) as pool, contextlib.closing(cluster):
        start(world, cluster, groups)
        for finished in [pool.submit(run_group, book, cluster, group) for group in groups]:
            finished.result()
    book.case("the host is as before", nothing_is_left, cluster, before)
