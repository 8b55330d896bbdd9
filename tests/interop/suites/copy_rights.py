"""The `klamm acls allow` lines of the manual are enough to back up, restore and mirror, on Apache Kafka too; and a user with
fewer rights is told what is missing."""

import json
import re
import shlex
from pathlib import Path

from harness import ROOT, Book, World, expect, expect_in, klamm_out, run_klamm, wait_until
from secured import Secured

AUTHORIZER = ("authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS")
USERS = {name: f"{name}s" for name in ("backup", "restore", "mirror", "reader")}
SETTING = "share.auto.offset.reset"
# The warnings that have nothing to do with permissions.
EXPECTED = "offsets are not kept|only the target has it|are saved before they change"


def manual_lines(page: str, heading: str) -> list[list[str]]:
    """The arguments of the lines in the first block after a heading or a sentence."""
    text = (ROOT / "docs" / page).read_text().split(heading, 1)[1]
    block = text.split("```")[1]
    return [shlex.split(line) for line in re.findall(r"^klamm (acls allow .*)$", block, re.MULTILINE)]


def allow(cluster: Secured, lines: list[list[str]]) -> None:
    expect("the manual has lines", bool(lines), True)
    for line in lines:
        klamm_out(*line, "-b", cluster.open)


def properties(cluster: Secured, user: str) -> Path:
    return cluster.login(user, "SCRAM-SHA-512") / "client.properties"


def without_warnings(*args: object) -> None:
    code, _, err = run_klamm(*args, "--timeout", "30s")
    lines = [line for line in err.decode().splitlines() if re.match("warning|error", line) and not re.search(EXPECTED, line)]
    expect(f"klamm {args[0]}", (code, lines), (0, []))


def fill(cluster: Secured) -> None:
    at = ("-b", cluster.open, "--timeout", "30s")
    klamm_out("produce", "orders", "--transactional-id", "x", *at, given="1\n2\n3\n")
    klamm_out("produce", "hidden", *at, given="1\n")
    for group in ("billing", "gone"):
        klamm_out("consume", "orders", "-g", group, "-c", "2", *at)
    klamm_out("configs", "set", "group:queue", f"{SETTING}=earliest", *at)
    klamm_out("quotas", "set", "user:eve", "consumer_byte_rate=1000000", *at)
    allow(cluster, [["acls", "allow", "eve", "read", "topic:orders"], ["acls", "allow", "reader", "read,describe-configs", "topic:orders"]])
    allow(cluster, manual_lines("copies/backup.md", "## Permissions") + manual_lines("copies/mirror.md", "In the source:"))


def check(target: Secured) -> None:
    at = ("-b", target.open, "--timeout", "30s")
    expect_in("the group's setting", b"earliest", klamm_out("configs", "get", "group:queue", SETTING, *at))
    expect_in("the ACL", b"eve", klamm_out("acls", "list", *at))
    expect_in("the quota", b"eve", klamm_out("quotas", "list", *at))
    expect("the group continues", klamm_out("consume", "orders", "-g", "billing", "-e", *at), b"3\n")


def back_up(source: Secured, folder: Path) -> Path:
    without_warnings("backup", folder, "-b", source.plain, "-F", properties(source, "backup"))
    without_warnings("verify", "--all", "--against", folder, "-b", source.plain, "-F", properties(source, "backup"))
    return folder


def with_few_rights(source: Secured, folder: Path) -> None:
    code, _, err = run_klamm("backup", folder, "-b", source.plain, "-F", properties(source, "reader"), seconds=25)
    expect("exit code", code, 0)
    for warning in ("topics may be missing", "groups may be missing", "users are not copied"):
        expect_in("the warning", warning, err.decode())


def restore(world: World, kind: str, folder: Path) -> None:
    target = Secured(world, kind, f"restored-{kind}", *AUTHORIZER, users={"restore": USERS["restore"]})
    allow(target, manual_lines("copies/restore.md", "## Permissions"))
    if kind == "klamm":
        allow(target, manual_lines("copies/restore.md", "To keep the offsets in klamm"))
    login = ("-b", target.plain, "-F", properties(target, "restore"))
    wait_until("the ACLs apply", lambda: run_klamm("restore", folder, *login)[0] == 0)
    without_warnings("restore", folder, "--execute", *login)
    _, out, err = run_klamm("verify", "--against", folder, "--all", "--json", "--timeout", "30s", *login)
    findings = [found for found in map(json.loads, out.splitlines()) if "severity" in found]
    expect("only the ACLs for the restore differ", [it for it in findings if "User:restore" not in it.get("acl", "")], [])
    expect(f"they do ({err.decode()})", bool(findings), True)
    check(target)
    target.broker.stop()


def mirror(world: World, source: Secured) -> None:
    target = Secured(world, "klamm", "standby", *AUTHORIZER, users={"mirror": USERS["mirror"]})
    allow(target, manual_lines("copies/mirror.md", "In the target:"))
    both = ("--from", source.plain, "--from-config", properties(source, "mirror"), "-b", target.plain, "-F", properties(target, "mirror"))
    without_warnings("mirror", "run", "--once", *both)
    klamm_out("groups", "delete", "gone", "--execute", "-b", source.open)
    without_warnings("mirror", "status", *both)
    without_warnings("mirror", "promote", "--execute", *both)
    check(target)
    expect("the deleted group begins again", klamm_out("consume", "orders", "-g", "gone", "-e", "-b", target.open), b"1\n2\n3\n")
    without_warnings("mirror", "run", "--fail-back", "--once", "--execute", "--save-to", world.folder / "cut", *both)


def cases(world: World, book: Book) -> None:
    if world.target != "klamm":
        return
    source = Secured(world, "kafka", "copy-source", *AUTHORIZER, users=USERS)
    fill(source)
    book.case("a user who may read one topic is warned", with_few_rights, source, world.folder / "few")
    folder = book.case("backup", back_up, source, world.folder / "safe")
    book.case("mirror", mirror, world, source)
    source.broker.stop()
    for kind in ("kafka", "klamm") if folder else ():
        book.case(f"restore into {kind}", restore, world, kind, folder)
