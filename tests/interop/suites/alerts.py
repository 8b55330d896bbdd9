"""`promtool test rules` on histories of what real processes exported. Each alert has a history in which it fires and one in which
it does not, and every history shares its Prometheus with a second cluster, a Kafka in trouble and another program.

States that a test cannot cause quickly, such as a full disk, are real pages with another value in one series."""

import re
from collections.abc import Callable, Iterator
from dataclasses import replace

from exported import (
    ACTIVE,
    DOWN,
    EXPIRY,
    IDLE,
    LAG,
    OFFLINE,
    REMOVED,
    RULES,
    SUCCESS,
    UNCLEAN,
    UNDER_MIN,
    Firing,
    History,
    Page,
    Recording,
    Target,
    Value,
)
from harness import Book, World, expect
from suites.metrics import installed

# The alerts that the case is about, its name, and the history.
Cases = Iterator[tuple[str, str, History]]
PROD = "klamm-prod"
DAY = 86400
UNDER_REPLICATED = "kafka_server_replicamanager_underreplicatedpartitions"
FAILED_DIRECTORIES = "kafka_log_logmanager_offlinelogdirectorycount"
SHRINKS = "kafka_server_replicamanager_isrshrinks_total"
FAILED_PRODUCE = "kafka_server_brokertopicmetrics_failedproducerequests_total"
FAILED_READS = "kafka_server_brokertopicmetrics_remotefetcherrors_total"
PRODUCE_TIMES = 'klamm_request_seconds_bucket{api="Produce"'


def since(minute: float) -> Callable[[float], float]:
    """A counter that grows from this minute on."""
    return lambda seconds: max(seconds - 60 * minute, 0)


def neighbours(real: Recording) -> list[Target]:
    kafka = real.tier_stopped.only("kafka_", "process_").but(IDLE, 0).but("process_open_fds", 1e9)
    for name in (ACTIVE, OFFLINE, UNDER_MIN, UNDER_REPLICATED, FAILED_DIRECTORIES):
        kafka = kafka.but(name, 1)
    for name in (UNCLEAN, SHRINKS, FAILED_PRODUCE, FAILED_READS):
        kafka = kafka.but(name, since(0))
    other = real.secured.replaced(cluster_id(real.secured), "second")
    return [Target("klamm-second", "second", {0: other}), Target("strimzi", "kafka", {0: kafka}),
            Target("web", "web", {0: kafka.only("process_"), 40: DOWN})]


def cluster_id(page: Page) -> str:
    (info,) = page.named("klamm_node_info")
    return info.split('"')[1]


def in_sync(page: Page) -> Page:
    """Without the other effects of killed nodes."""
    return page.but(OFFLINE, 0).but(UNDER_MIN, 0).but(UNDER_REPLICATED, 0)


def cluster(states: dict[float, dict[int, Page]], job: Callable[[int], str] = lambda _: PROD, prefix: str = "n") -> list[Target]:
    """The nodes that a state lacks are down."""
    return [Target(job(node), f"{prefix}{node}", {minute: pages.get(node, DOWN) for minute, pages in states.items()}) for node in states[0]]


def quorum(real: Recording) -> Cases:
    alert, healthy = "NoActiveController", real.healthy
    leaderless = {node: in_sync(page).but(UNCLEAN, 0) for node, page in real.leaderless.items()}
    running = {node: healthy[node] for node in leaderless}
    standby = Target(PROD, "standby", {0: real.standby})

    def down(nodes: set[int], job: str = PROD, last: int = 70) -> list[Firing]:
        return [Firing("NodeDown", job, f"n{node}", 21, last) for node in nodes]

    def own_job(node: int) -> str:
        return f"broker-{node}"

    yield alert, "two clusters in one job", History([*cluster({0: healthy}), standby])
    yield alert, "a job for each node", History(cluster({0: healthy}, own_job))
    yield alert, "each node in two jobs", History([*cluster({0: healthy}), *cluster({0: healthy}, lambda _: "again")])
    yield alert, "an election", History(cluster({0: running, 20: leaderless, 20.5: running}))
    followers = {node: page for node, page in healthy.items() if not page.total(ACTIVE)}
    yield alert, "the active controller is not a scraped klamm", History(cluster({0: followers}))
    yield alert, "the nodes run", History([*cluster({0: running, 20: leaderless, 40: running}), standby], [Firing(alert, PROD, "", 21, 39)])
    yield alert, "the nodes run in several jobs", History(cluster({0: running, 20: leaderless}, own_job), [Firing(alert, "", "", 21)])
    yield alert, "a majority is down", History([*cluster({0: healthy, 20: leaderless}), standby],
                                               [Firing(alert, PROD, "", 21), *down(set(healthy) - set(leaderless))])
    yield alert, "the nodes run, are all gone, and return", History(
        cluster({0: running, 10: leaderless, 20: {}, 30: leaderless}, lambda _: "kafka"),
        [Firing(alert, "kafka", "", 11), *down(set(running), "kafka", 29)])
    twin = cluster({0: healthy}, lambda _: "klamm-staging", "staging")
    yield alert, "another cluster has the same ID", History([*cluster({0: running, 20: leaderless}), *twin], [Firing(alert, PROD, "", 21)])
    rebuilt = {node: page.replaced(cluster_id(page), "rebuilt") for node, page in healthy.items()}
    namesakes = {
        "the same ID in another job": cluster({0: healthy}, lambda _: "klamm-staging"),
        "the same ID in another namespace": [replace(it, labels=',namespace="staging"') for it in cluster({0: healthy})],
        "another ID and label": [replace(it, labels=',site="west"') for it in cluster({0: rebuilt})],
    }
    for name, others in namesakes.items():
        yield alert, f"a cluster with the same instances has {name}", History(
            [*cluster({0: running, 20: leaderless}), *others], [Firing(alert, PROD, "", 21)])
    yield "NodeDown", "of a new cluster at old addresses", History(
        cluster({0: healthy, 10: rebuilt, 20: {node: rebuilt[node] for node in (1, 2, 3)}}), down({4}))
    yield "NodeDown", "in a job of its own", History(cluster({0: healthy, 20: {node: healthy[node] for node in (1, 2, 3)}}, own_job),
                                                     down({4}, "broker-4"))
    yield "NodeDown", "it never answers", History([Target(PROD, "n1", {0: DOWN})], [Firing("NodeDown", PROD, "n1", 1)])
    yield "NodeDown", "a restart, and a removal", History([Target(PROD, "n1", {0: real.standby, 20: DOWN, 21: real.standby, 30: REMOVED})])


def partitions(real: Recording) -> Cases:
    voters = {node: real.healthy[node] for node in real.degraded}
    waits = {"OfflinePartitions": (OFFLINE, 1), "UnderMinIsrPartitions": (UNDER_MIN, 1), "UnderReplicatedPartitions": (UNDER_REPLICATED, 10)}
    firing = [Firing(alert, PROD, f"n{node}", 20 + wait, 39)
              for alert, (name, wait) in waits.items() for node, page in real.degraded.items() if page.total(name)]
    yield ", ".join(waits), "a broker is lost", History(cluster({0: voters, 20: real.degraded, 40: voters}), firing)
    yield ", ".join(waits), "a broker restarts", History(cluster({0: voters, 20: real.degraded, 21: voters}))


def alone(pages: dict[float, Page], *firing: Firing) -> History:
    return History([Target(PROD, "n1", pages)], list(firing))


def elections(real: Recording) -> Cases:
    alert = "UncleanLeaderElection"
    after = in_sync(real.unclean)
    before = after.but(UNCLEAN, 0)
    yield alert, "and a restart", alone({0: before, 20: after, 22: DOWN, 23: before}, Firing(alert, PROD, "n1", 20, 29))
    yield alert, "before the first scrape of each process", alone(
        {0: after, 30: DOWN, 31: after}, Firing(alert, PROD, "n1", 0, 9), Firing(alert, PROD, "n1", 31, 40))
    yield alert, "a restart alone", alone({0: before, 20: DOWN, 21: before})


def lag(real: Recording) -> Cases:
    alert = "ConsumerLag"
    brokers = cluster({0: real.healthy, 20: real.lagging})
    (reporter,) = (node for node, page in real.lagging.items() if page.total(LAG))
    caught_up = real.exporter.but(LAG, 0)
    exporter = Target("klamm-exporter", "exporter", {0: caught_up, 20: real.exporter, 25: DOWN, 26: real.exporter, 40: DOWN, 41: real.exporter})
    standby = Target(PROD, "standby", {0: real.standby, 20: real.standby_lagging, 40: DOWN, 41: real.standby_lagging})
    yield alert, "of brokers", History(brokers, [Firing(alert, PROD, f"n{reporter}", 30, count=len(real.lagging[reporter].named(LAG)))])
    yield alert, "once for each partition of each cluster, through restarts", History(
        [*brokers, exporter, standby], [Firing(alert, "klamm-exporter", "exporter", 30, count=4), Firing(alert, PROD, "standby", 30, count=3)])
    yield alert, "the group catches up", History([*cluster({0: real.healthy, 20: real.lagging, 28: real.healthy}),
                                                  Target("klamm-exporter", "exporter", {0: caught_up, 20: real.exporter, 28: caught_up})])


def copies(real: Recording) -> Cases:
    alert, good, behind, first = "CopyIsStale", real.mirror, real.restarted_mirror, real.first_backup

    def copy(pages: dict[float, Page], *minutes: int) -> History:
        return History([Target("copies", "copy", pages)], [Firing(alert, "copies", "copy", *minutes)] if minutes else [])

    def crashing(page: Page, start: int) -> dict[float, Page]:
        return {minute + half: DOWN if half else page for minute in range(start, 70) for half in (0, 0.5)}

    yield alert, "a mirror restarts with a backlog", copy({0: good, 20: DOWN, 21: behind, 33: good})
    yield alert, "a first copy", copy({0: DOWN, 20: first, 34: good})
    yield alert, "a copy is removed", copy({0: good, 20: REMOVED})
    yield alert, "the backlog lasts", copy({0: good, 20: DOWN, 21: behind, 50: good}, 35, 49)
    yield alert, "a first copy lasts", copy({0: DOWN, 20: first}, 36)
    yield alert, "rounds fail, also after a restart", copy({0: good, 20: good.but(SUCCESS, 1190), 40: DOWN, 41: behind}, 35)
    yield alert, "the process is gone", copy({0: good, 20: DOWN}, 35)
    yield alert, "it keeps crashing", copy({0: good, **crashing(behind, 20)}, 35)
    yield alert, "it has always crashed", copy(crashing(first, 0), 16)
    yield alert, "a backup starts with an old success", copy({0: DOWN, 30: good.but(SUCCESS, 60), 32: good}, 30, 31)


def lasting(real: Recording) -> Cases:
    """States that outlast a restart at minute 60."""
    node, tier = real.standby, real.tier_stopped.but("klamm_tier_stopped", 0)
    size = node.total("klamm_log_dir_total_bytes")
    # The page, the series, a value that is still good, a bad one, and the wait.
    states: dict[str, tuple[Page, str, Value, Value, int]] = {
        "OfflineLogDirectory": (node, FAILED_DIRECTORIES, 0, 1, 0),
        "CoordinatorCannotLoad": (node, 'klamm_coordinator_partitions{coordinator="group",state="failed"}', 0, 1, 1),
        "LogDirectoryAlmostFull": (node, "klamm_log_dir_free_bytes", 0.11 * size, 0.09 * size, 5),
        "CertificateExpires": (real.secured, EXPIRY, 31 * DAY, 29 * DAY, 0),
        "TierUploadsLag": (tier, "klamm_tier_upload_lag_bytes", 3 << 30, 5 << 30, 30),
        "TieringStopped": (tier, "klamm_tier_stopped", 0, 1, 10),
        "TierHasUnknownFolders": (tier, "klamm_tier_unknown_folders", 0, 2, 10),
    }
    for alert, (page, name, good_value, bad_value, wait) in states.items():
        good, bad = page.but(name, good_value), page.but(name, bad_value)
        starting = good if wait == 10 else bad
        yield alert, "through a restart, until it is mended", alone(
            {0: good, 20: bad, 60: DOWN, 61: starting, 62: bad, 65: good}, Firing(alert, PROD, "n1", 20 + wait, 64))
        yield alert, "briefly or never, and a restart", alone({0: good, 20: bad, 20 + 0.6 * wait: good, 60: DOWN, 61: good})


def load(real: Recording) -> Cases:
    node = real.standby
    limit = node.total("process_max_fds")
    for alert, name, good, bad, wait in (("RequestHandlersBusy", IDLE, 0.25, 0.15, 15),
                                         ("TransactionNotCompleting", "klamm_transaction_completing_seconds", 45, 90, 1),
                                         ("TooManyOpenFiles", "process_open_fds", 0.7 * limit, 0.9 * limit, 10)):
        yield alert, "until a restart", alone({0: node, 20: node.but(name, bad), 50: DOWN, 51: node}, Firing(alert, PROD, "n1", 20 + wait, 49))
        yield alert, "near the threshold", alone({0: node.but(name, good)})
    alert, share = "ShortOfMemory", node.total("klamm_memory_state_limit_bytes")
    # There are four kinds of state.
    high, lower = (node.but("klamm_memory_state_bytes", part * share) for part in (0.2, 0.18))
    waiting = node.but('klamm_memory_pool_waiters{pool="responses"}', 3)
    for name, page in (("clients wait", waiting), ("stored state grows", high)):
        yield alert, name, alone({0: node, 20: page, 50: node}, Firing(alert, PROD, "n1", 30, 49))
    yield alert, "a burst, and state near the threshold", alone({0: node, 20: waiting, 25: lower})


def counters(real: Recording) -> Cases:
    """Counters that grow from minute 20 on, and from 0 after a restart at minute 60."""
    node, tier = real.standby, real.tier_stopped.but("klamm_tier_stopped", 0)

    def rejecting(value: Value) -> Page:
        return Page(node.but(f'{FAILED_PRODUCE}{{topic="orders"}}', value).series | {FAILED_PRODUCE: value})

    def slow(value: Value) -> Page:
        page = node.but(PRODUCE_TIMES, 0)
        return Page(page.series | {name: value for name in page.named(PRODUCE_TIMES) if float(name.split('"')[-2]) >= 1})

    growing: dict[str, tuple[Callable[[Value], Page], int]] = {
        "IsrShrinks": (lambda value: node.but(SHRINKS, value), 30),
        "FailedProduceRequests": (rejecting, 10),
        "SlowProduceRequests": (slow, 10),
        "TierReadsFail": (lambda value: tier.but(FAILED_READS, value), 10),
    }
    for alert, (page, wait) in growing.items():
        yield alert, "through a restart", alone({0: page(since(20)), 60: DOWN, 61: page(since(61))}, Firing(alert, PROD, "n1", 21 + wait))
        yield alert, "once, and a restart", alone({0: page(0), 20: page(100), 24: DOWN, 25: page(0)})


def cases(world: World, book: Book) -> None:
    promtool = installed() / "promtool"
    real = Recording(world)
    covered: set[tuple[str, bool]] = set()
    for group in (quorum, partitions, elections, lag, copies, lasting, load, counters):
        for alerts, name, history in group(real):
            firing = {it.alert for it in history.firing}
            covered |= {(alert, alert in firing) for alert in alerts.split(", ")}
            history.targets += neighbours(real)
            book.case(f"{alerts} {'firing' if firing else 'quiet'}: {name}", history.check, promtool, world.folder / "alerts.json")
    wanted = {(alert, fires) for alert in re.findall(r"alert: Klamm(\w+)", RULES.read_text()) for fires in (True, False)}
    book.case("each alert has a case that fires and one that is quiet", expect, "cases that are missing", wanted - covered, set())
