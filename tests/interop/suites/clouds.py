"""MinIO and Azurite behind a proxy that answers as the clouds are documented to. The source is klamm, and nothing leaves loopback.

One case recovers a deleted backup from a locked bucket.
"""

import base64
import contextlib
import functools
import hashlib
import subprocess
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from typing import Any

from harness import Book, KlammBroker, World, expect, klamm, klamm_out, wait_until
from stores import ACCOUNT, BUCKET, SECRET, Azurite, Machine, Minio, Proxy, Store, header
from suites.buckets import await_round, fails, follow
from suites.copy_kills import Process

RECORDS = "".join(f"{number}\n" for number in range(100))
PASSING = {
    "s3": """400:BadDigest 400:IncompleteBody 400:KMS.ThrottlingException 400:KMS.KeyUnavailableException 400:RequestTimeout
             400:Throttling 400:ThrottlingException 400:TooManyRequestsException 400:PriorRequestNotComplete
             400:XAmzContentSHA256Mismatch 404: 408: 409:ConditionalRequestConflict 409:OperationAborted 429:SlowDown 499:
             500:InternalError 502: 503:ServiceUnavailable 503:SlowDown 503:SlowDownWrite 504: 507:XMinioStorageFull 524:""",
    "az": "400:Md5Mismatch 404: 409:AccountBeingCreated 500:InternalError 500:OperationTimedOut 503:ServerBusy",
}
PERMANENT = {
    "s3": {"301:PermanentRedirect": "AWS_REGION", "400:AuthorizationHeaderMalformed": "AWS_REGION", "400:ExpiredToken": "has expired",
           "400:KMS.DisabledException": "kms:Decrypt", "400:InvalidArgument": "refuses", "403:AccessDenied": "access is denied",
           "403:AllAccessDisabled": "disabled", "403:InvalidAccessKeyId": "credentials are wrong", "403:InvalidObjectState": ".log is archived",
           "403:QuotaExceeded": "is full", "403:RequestTimeTooSkewed": "clock", "403:RetentionPolicyNotMet": "retention policy",
           "404:NoSuchBucket": "no bucket", "407:": "proxy", "501:NotImplemented": "lacks a feature"},
    "az": {"401:InvalidAuthenticationInfo": "AZURE_STORAGE_KEY", "403:AccountIsDisabled": "disabled",
           "403:AuthorizationPermissionMismatch": "access is denied", "404:ContainerNotFound": "no bucket",
           "404:ResourceNotFound": "not public", "409:BlobArchived": ".log is archived", "409:BlobBeingRehydrated": "archived",
           "409:BlobImmutableDueToPolicy": "retention policy", "409:ContainerBeingDeleted": "no bucket", "412:LeaseIdMissing": "lease"},
}
LOCK = ("<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention><Mode>COMPLIANCE</Mode>"
        "<Days>30</Days></DefaultRetention></Rule></ObjectLockConfiguration>")
PARTITIONS = 40


def response(answer: str) -> bytes:
    """From `STATUS:CODE`. Without a code, it is what a proxy says."""
    status, code = answer.split(":")
    body = f"<Error><Code>{code}</Code></Error>" if code else "no backend"
    return f"HTTP/1.1 {status} Error\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()


def batch_response(answer: str) -> bytes:
    """How Azure refuses a deletion."""
    status, code = answer.split(":")
    body = f"--b\r\nContent-Type: application/http\r\nContent-ID: 0\r\n\r\nHTTP/1.1 {status} Error\r\nx-ms-error-code: {code}\r\n\r\n\r\n--b--"
    return f"HTTP/1.1 202 Accepted\r\nContent-Type: multipart/mixed; boundary=b\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()


@contextlib.contextmanager
def answering(store: Store, answer: Callable[[bytes], bytes | None]) -> Iterator[Machine]:
    with contextlib.closing(Proxy(store)) as proxy:
        proxy.answer = answer
        yield store.machine(proxy.port)


def source(world: World) -> str:
    def start() -> Any:
        broker = world.broker("klamm", "clouds-source")
        klamm_out("produce", "t", "-b", broker.bootstrap, given=RECORDS)
        return broker.bootstrap
    return str(world.once("source of clouds", start))


def has_records(store: Store, url: str) -> None:
    machine = store.machine()
    expect(f"the records in {url}", machine.out("consume", "t", "-e", "-d", url), RECORDS)
    machine.out("verify", url)


def passing_answers_are_outlasted(world: World, store: Store) -> None:
    """Every other request of each method gets the next answer."""
    left = {method: PASSING[store.scheme].split() for method in (b"GET", b"PUT")}
    left[b"DELETE" if store.scheme == "s3" else b"POST"] = ["503:ServerBusy", "500:InternalError"]
    is_turn = dict.fromkeys(left, False)

    def answer(request: bytes) -> bytes | None:
        method = request.split()[0]
        is_turn[method] = not is_turn[method]
        if not (is_turn[method] and left[method]):
            return None
        return (batch_response if method == b"POST" else response)(left[method].pop())

    url = store.url("passing")
    with answering(store, answer) as machine:
        backup = follow(machine, source(world), url)
        try:
            await_round(backup)
            while any(left.values()):
                machine.out("verify", url)
                await_round(backup)
            expect("its exit code after SIGTERM", backup.stop(), 0)
        finally:
            backup.kill()
    has_records(store, url)


def permanent_answers_name_their_cause(world: World, store: Store) -> None:
    url = store.url("permanent")
    store.machine().out("backup", "-b", source(world), url)
    for given, cause in PERMANENT[store.scheme].items():
        def answer(request: bytes, given: str = given) -> bytes | None:
            return response(given) if b".log HTTP" in request else None
        with answering(store, answer) as machine:
            # A repeated request would outlast the harness.
            fails(machine, ["consume", "t", "-e", "-d", url, "--timeout", "1h"], 1, cause)


def put(store: Store, path: str, body: str, field: str) -> None:
    subprocess.run(["curl", "-sSf", "--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:s3", "-u", f"{ACCOUNT}:{SECRET}", "-X", "PUT",
                    "-H", f"x-amz-content-sha256: {hashlib.sha256(body.encode()).hexdigest()}", "-H", field, "--data-binary", body,
                    f"http://127.0.0.1:{store.port}/{path}"], check=True, timeout=60)


def locked_backup_outlasts_its_deletion(world: World, store: Store) -> None:
    """MinIO does not demand the checksum, so the proxy does."""
    put(store, "locked", "", "x-amz-bucket-object-lock-enabled: true")
    put(store, "locked?object-lock=", LOCK, f"Content-MD5: {base64.b64encode(hashlib.md5(LOCK.encode()).digest()).decode()}")

    def answer(request: bytes) -> bytes | None:
        has_checksum = header(request, b"content-md5") or header(request, b"x-amz-checksum-sha256")
        return response("400:InvalidRequest") if request.startswith(b"PUT") and not has_checksum else None

    with answering(store, answer) as machine:
        for _ in range(2):
            machine.out("backup", "-b", source(world), "s3://locked/prod")
    before = datetime.now(UTC).isoformat()
    machine = store.machine()
    machine.rclone("delete", "store:locked/prod", "--exclude", "manifest.json")
    machine.rclone("rcat", "store:locked/prod/copied/manifest.json", given=b"pay")
    fails(machine, ["verify", "s3://locked/prod"], 3, "manifest.json")
    machine.rclone("copy", "--s3-version-at", before, "store:locked/prod", "recovered")
    machine.rclone("copy", "recovered", f"store:{BUCKET}/recovered")
    has_records(store, store.url("recovered"))


def etags_without_quotes_work(world: World, store: Store) -> None:
    url = store.url("bare")
    with answering(store, lambda request: response("412:PreconditionFailed") if b'"' in header(request, b"if-match") else None) as machine:
        for _ in range(2):
            machine.out("backup", "-b", source(world), url)
    has_records(store, url)


def has_printed(process: Process, line: str) -> bool:
    process.must_run()
    return line in process.log.read_text()


def follower_lists_the_tier(world: World, store: Store) -> None:
    """The ETags of a real listing must equal those of the manifests."""
    machine, url = store.machine(), store.url("tier")
    broker = KlammBroker(machine.folder / "data", "--tier", url, "--set", "remote.log.manager.task.interval.ms=200", env=machine.env)
    world.running.append(broker)
    at = ("-b", broker.bootstrap)
    klamm_out("topics", "create", "t", "-p", PARTITIONS, "--config", "remote.storage.enable=true", "--config", "local.retention.ms=1", *at)
    wait_until("each partition has a manifest",
               lambda: machine.rclone("lsf", "-R", f"store:{BUCKET}", "--include", "/tier/**").count(b"/manifest.json") == PARTITIONS, 120)
    reads: list[bytes] = []
    with answering(store, lambda request: reads.append(request.split()[1])) as reader:
        follower = Process(reader.folder / "out", [klamm(), "consume", "t", "--follow", "-o", "beginning", "-d", url], reader.env)
        try:
            for line in ("first", "second"):
                reads.clear()
                klamm_out("produce", "t", "-p", 7, *at, given=line)
                wait_until(f"the follower prints {line}", functools.partial(has_printed, follower, line), 120)
        finally:
            follower.kill()
    expect("the manifests that it reads", [path for path in reads if b"manifest" in path and b"/t-7." not in path], [])
    broker.stop()


def cases(world: World, book: Book) -> None:
    if not world.has("klamm"):
        return
    stores: list[Store] = []

    def case(store: Store, name: str, call: Callable[[World, Store], None]) -> None:
        def when_ready() -> None:
            store.await_bucket()
            call(world, store)
        book.case(f"{store.name}: {name}", when_ready)

    try:
        for kind in (Minio, Azurite):
            stores.append(kind(world.folder / f"clouds-{kind.__name__}"))
        for store in stores:
            case(store, "a following backup outlasts each passing answer", passing_answers_are_outlasted)
            case(store, "each permanent answer ends a reader with its cause", permanent_answers_name_their_cause)
            case(store, "a follower of a tier reads only the manifests that have changed", follower_lists_the_tier)
        case(stores[0], "a backup in a locked bucket is recovered after its deletion", locked_backup_outlasts_its_deletion)
        case(stores[0], "ETags are sent without quotes where the store wants that", etags_without_quotes_work)
    finally:
        for store in stores:
            store.kill()
