"""Single long pauses and wrong clocks, with libfaketime and the default expiries.

The monotonic clock and the times of klamm's files stay real.
"""

import json
import signal
import subprocess
from collections.abc import Callable

from harness import Book, World, expect, expect_in, wait_until
from shifted_host import SESSION_MS, Host, feed, kcat
from suites.year import ADVICE_TO_TRIM

WRONG_DAY = 14 * 365
LINES = ["1", "2", "3"]


def count(host: Host, arguments: str) -> int:
    return int(host.run(f"count {arguments}")[0])


def a_wrong_clock_empties_no_backup(host: Host) -> None:
    backup = "backup safe --keep 365d -d data"
    host.run("produce t -d data", LINES)
    host.run(backup)
    host.run("offsets trim t:0=3 --execute -d data")
    for day in WRONG_DAY, WRONG_DAY + 30, WRONG_DAY + 50:
        host.at(day)
        if day > WRONG_DAY:
            host.run("backup safe -d data")
        host.run(backup)
        expect_in("the warning", "--prune", host.messages())
    host.at(40)
    host.run("backup --status safe --fail-above 2h", codes=(4,))
    for day, kept in (40, 3), (300, 3), (400, 0):
        host.at(day)
        host.run(backup)
        host.run("backup --status safe --fail-above 2h")
        expect(f"the backup's records on day {day}", count(host, "t -d safe"), kept)


def a_classic_group_that_reads_two_topics_repeats_nothing(host: Host) -> None:
    to = f"-b {host.serve('data').bootstrap}"
    host.run(f"produce quiet {to}", ["once"])
    printed = []
    for day in 0, 4, 8, 12:
        host.at(day)
        host.run(f"produce busy {to}", [str(day)])
        # The offsets of the other topic can expire only while this member is in the group.
        printed += host.run(f"consume busy -g g --idle 1s {to}")
        printed += host.run(f"consume quiet -g g -e {to}")
    expect("the records", printed, ["0", "once", "4", "8", "12"])


def a_suspended_pipe_repeats_nothing(host: Host, setting: str = f"session.timeout.ms={SESSION_MS}") -> None:
    broker = host.serve("data", "--topic", "out")
    to = f"-b {broker.bootstrap}"
    host.run(f"produce in {to}", LINES)
    pipe = host.start(f"pipe in out -g g -X {setting} {to} -- tee -a mailed")
    wait_until("the first lines", lambda: kcat(broker, "out") == LINES)
    pipe.send_signal(signal.SIGSTOP)
    wait_until("the session expires", lambda: host.group_states(to)["g"] == "Empty")
    host.let_state_expire(8, "in", to)
    pipe.send_signal(signal.SIGCONT)
    host.await_members(to, "g")
    host.run(f"produce in {to}", ["4"])
    wait_until("the last line", lambda: "4" in kcat(broker, "out"), 60)
    expect("the topic", kcat(broker, "out"), [*LINES, "4"])
    expect("the program's input", host.new_lines("mailed"), [*LINES, "4"])


def a_suspended_pipe_of_the_consumer_protocol_repeats_nothing(host: Host) -> None:
    a_suspended_pipe_repeats_nothing(host, "group.protocol=consumer")


def a_pipe_whose_offsets_have_expired_refuses_to_begin_again(host: Host) -> None:
    broker = host.serve("data")
    to = f"-b {broker.bootstrap}"
    pipe = f"pipe in out -g g -e {to} -- cat"
    host.run(f"produce in {to}", LINES)
    host.run(f"produce shared {to}", ["of another writer"])
    host.run(pipe)
    host.let_state_expire(8, "in", to)
    host.run(pipe, codes=(1,))
    expect_in("the remedy", "klamm groups reset g in:0 --to earliest --execute", host.messages())
    host.run(f"pipe in shared -g new -e {to} -- cat")
    host.run(f"groups reset g in:0 --to latest --execute {to}")
    host.run(f"produce in {to}", ["4"])
    host.run(pipe)
    expect("the topic", kcat(broker, "out"), [*LINES, "4"])


def a_pipe_refuses_also_without_its_expired_output_and_without_a_broker(host: Host) -> None:
    broker = host.serve("data")
    to = f"-b {broker.bootstrap}"
    host.run(f"topics create out --config retention.ms=7d {to}")
    host.run(f"produce in {to}", LINES)
    host.run(f"pipe in out -g g -e {to} -- cat")
    host.let_state_expire(9, "in", to)
    wait_until("the output expires", lambda: count(host, f"out {to}") == 0)
    host.run(f"pipe in out -g g -e {to} -- cat", codes=(1,))
    broker.stop()
    host.run("pipe in out -g g -e -d data -- cat", codes=(1,))
    expect("the output", count(host, "out -d data"), 0)


def a_new_broker_keeps_records_and_offsets_for_months(host: Host) -> None:
    broker = host.serve_with_defaults("data")
    to = f"-b {broker.bootstrap}"
    pipe = f"pipe in out -g g -e {to} -- cat"
    host.run(f"topics create witness --config retention.ms=7d {to}")
    for topic in "in", "witness":
        host.run(f"produce {topic} {to}", LINES)
    host.run(pipe)
    host.await_transactions(to)
    host.at(90)
    wait_until("a retention applies", lambda: count(host, f"witness {to}") == 0)
    wait_until("the pipe's transactional ID expires", lambda: not host.objects(f"transactions list {to}"))
    host.run(f"produce in {to}", ["4"])
    host.run(pipe)
    expect("the topic", kcat(broker, "out"), [*LINES, "4"])


def a_plain_produce_leaves_expired_ids_to_a_pipe_that_still_runs(host: Host) -> None:
    for day, has_pipe, ids in (0, True, 1), (5, True, 2), (9, False, 2), (10, True, 2), (19, False, 0):
        host.at(day)
        host.run("produce in -d data", LINES)
        if has_pipe:
            host.run("pipe in out -g g -e -d data -- cat")
        expect(f"the transactional IDs on day {day}", len(host.objects("transactions list -d data")), ids)


def a_fenced_producer_stays_fenced_through_quiet_weeks(host: Host) -> None:
    broker = host.serve("data", "--topic", "t")
    to = f"-b {broker.bootstrap}"

    def started(line: str) -> subprocess.Popen[str]:
        producer = host.start(f"produce t --transactional-id x --commit-every 1 {to}")
        feed(producer, [line])
        wait_until("its first line", lambda: line in kcat(broker, "t"))
        return producer

    def pass_time(day: int) -> None:
        before = host.objects(f"transactions describe x {to}")[0]["producer_epoch"]
        host.at(day)
        wait_until("a renewal", lambda: host.objects(f"transactions describe x {to}")[0]["producer_epoch"] > before)

    older, newer = started("older"), started("newer")
    for day in 5, 10:
        pass_time(day)
    older.communicate("fenced\n", timeout=60)
    newer.communicate("last\n", timeout=60)
    expect("the exit codes", (older.returncode, newer.returncode), (1, 0))
    expect("the topic", kcat(broker, "t"), ["older", "newer", "last"])


def a_record_from_the_future_is_named(host: Host) -> None:
    host.run("topics create t --config retention.ms=7d --config segment.ms=1d -d data")
    host.at(WRONG_DAY)
    host.run("produce t -d data", ["wrong"])
    for day in 0, 10, 20, 30, 40:
        host.at(day)
        host.run("produce t -d data", [str(day)])
    expect_in("the advice of retention", "offsets trim t:0=1 --execute", ADVICE_TO_TRIM.findall(host.messages()))
    host.run("offsets trim t --until 15d --execute -d data", codes=(0, 1))
    host.run(f"{ADVICE_TO_TRIM.findall(host.messages())[0]} -d data")
    for day in 50, 60:
        host.at(day)
        host.run("produce t -d data", [str(day)])
    expect("the records", host.run("consume t -e -d data"), ["60"])


def a_clock_that_is_set_back_costs_no_line(host: Host) -> None:
    host.at(2 / 24)
    pipe = host.start("produce t -z zstd --linger 1h --wait -d data")
    # More than a pipe holds, so that produce has read the first lines when this returns.
    lines = [f"{number:0>100}" for number in range(3000)]
    feed(pipe, lines)
    host.at(0)
    pipe.communicate("last\n", timeout=60)
    expect(f"the exit code after {host.messages()}", pipe.returncode, 0)
    expect("the records", host.run("consume t -e -d data"), [*lines, "last"])


def the_panic_of_a_quiet_program_is_recent(host: Host) -> None:
    flags = "--parse json --timestamp-field .time -d data"
    started = [json.dumps({"time": int(host.now())})]
    host.append("app.log", started)
    host.run(f"produce shipped --resume app.log {flags}")
    host.run("topics create piped -d data")
    pipe = host.start(f"produce piped {flags}")
    feed(pipe, started)
    wait_until("the first line", lambda: count(host, "piped -d data"))
    host.at(3)
    pipe.communicate("panic\n", timeout=60)
    host.append("app.log", ["panic"])
    host.run(f"produce shipped --resume app.log {flags}")
    for topic in "piped", "shipped":
        expect(f"the last hour of {topic}", host.run(f"consume {topic} -e --since 1h -d data"), ["panic"])


def a_released_backup_keeps_the_offsets_of_a_quiet_group(host: Host) -> None:
    to = f"-b {host.serve('data').bootstrap}"
    host.run(f"produce t {to}", LINES)
    for day in 0, 5, 10:
        host.at(day)
        host.run(f"consume t -g g -e {to}")
        host.run(f"backup safe {to}")
    host.run("backup --release safe")
    host.at(3)
    to = f"-b {host.serve('safe').bootstrap}"
    host.let_state_expire(11, "t", to)
    expect("the records that the group reads again", host.run(f"consume t -g g -e {to}"), [])


def a_certificate_from_the_future_is_issued_again(host: Host) -> None:
    for day in 0, 3 * 365, WRONG_DAY:
        host.at(day)
        host.serve("data", "--tls").stop()
    host.at(0)
    broker = host.serve("data", "--tls")
    authority = next(host.folder.glob("data/**/ca.pem"))
    listed = subprocess.run(["kcat", "-L", "-b", broker.bootstrap, "-Xsecurity.protocol=ssl", f"-Xssl.ca.location={authority}"],
                            capture_output=True, text=True, timeout=60)
    expect(f"kcat's exit code after {listed.stderr}", listed.returncode, 0)


CASES: list[Callable[[Host], None]] = [
    a_wrong_clock_empties_no_backup,
    a_classic_group_that_reads_two_topics_repeats_nothing,
    a_suspended_pipe_repeats_nothing,
    a_suspended_pipe_of_the_consumer_protocol_repeats_nothing,
    a_pipe_whose_offsets_have_expired_refuses_to_begin_again,
    a_pipe_refuses_also_without_its_expired_output_and_without_a_broker,
    a_new_broker_keeps_records_and_offsets_for_months,
    a_plain_produce_leaves_expired_ids_to_a_pipe_that_still_runs,
    a_fenced_producer_stays_fenced_through_quiet_weeks,
    a_record_from_the_future_is_named,
    a_clock_that_is_set_back_costs_no_line,
    the_panic_of_a_quiet_program_is_recent,
    a_released_backup_keeps_the_offsets_of_a_quiet_group,
    a_certificate_from_the_future_is_issued_again,
]


def cases(world: World, book: Book) -> None:
    def on_a_host(case: Callable[[Host], None]) -> None:
        with Host(world.folder / case.__name__) as host:
            case(host)

    for case in CASES:
        book.case(case.__name__.replace("_", " "), on_a_host, case)
