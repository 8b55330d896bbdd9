"""The logs of real programs: Python, Node and Java while they shut down, nginx and PostgreSQL in other zones, and Logback.

A program that logs into a pipe is compared with the same program that logs into a file. Logback is stopped or killed in a compression
while its files are shipped. Apache Kafka gets lines that it rejects.
"""

import http.client
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import logback
from harness import Book, World, expect, expect_in, free_ports, klamm, klamm_out, run_klamm, wait_until
from suites.shell import peer
from suites.transactions import read_settled

# Each logs more than a pipe holds after the signal, and then a stack trace.
PROGRAMS = {
    "app.py": ([sys.executable], """
import logging, signal, time
logging.basicConfig(level=logging.INFO)
signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT, signal.SIGTERM})
logging.info("started")
signal.sigwait({signal.SIGINT, signal.SIGTERM})
time.sleep(0.5)
for number in range(5000):
    logging.info("closing connection %d", number)
raise RuntimeError("stopped")
"""),
    "app.js": (["node"], """
const work = setInterval(() => {}, 1000);
for (const name of ["SIGINT", "SIGTERM"]) process.on(name, () => setTimeout(() => {
  for (let number = 0; number < 5000; number++) console.log(`closing connection ${number}`);
  console.log(new Error("stopped"));
  clearInterval(work);
}, 500));
console.log("started");
"""),
    "App.java": (["java"], """
public class App {
    public static void main(String[] args) throws Exception {
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            java.util.concurrent.locks.LockSupport.parkNanos(500_000_000);
            for (int number = 0; number < 5000; number++) System.out.println("closing connection " + number);
            new RuntimeException("stopped").printStackTrace();
        }));
        System.out.println("started");
        Thread.currentThread().join();
    }
}
"""),
}
ZONES = ["Asia/Tokyo", "America/New_York", "Europe/Berlin", "Asia/Kathmandu"]


def keeps_what_a_file_keeps(folder: Path, name: str, stop: signal.Signals) -> None:
    folder.mkdir()
    command, source = PROGRAMS[name]
    (folder / name).write_text(source)
    log = folder / "app.log"
    log.touch()

    def topic() -> bytes:
        return run_klamm("consume", "app", "-e", "-d", folder / "data")[1]

    for sink, content in ((">> app.log 2>&1", log.read_bytes), ('2>&1 | "$0" produce app -d data', topic)):
        shell = ["env", "--default-signal", "bash", "-c", f'trap : INT TERM; "$@" {sink}', str(Path(klamm()).resolve())]
        with subprocess.Popen([*shell, *command, name], cwd=folder, start_new_session=True, stderr=subprocess.DEVNULL) as group:
            try:
                wait_until("the first line", content, 90)
            finally:
                os.killpg(group.pid, stop)
    expect_in("the last words", b"stopped", log.read_bytes())
    expect("the topic", topic(), log.read_bytes())


def expect_times(log: Path, began: float, *flags: str) -> None:
    """Ships a log whose lines were all written since `began`."""
    ended, to = time.time(), ("-d", log.parent / "data")
    code, _, err = run_klamm("produce", log.stem, "--resume", log, "--timestamp-field", ".time", *flags, *to)
    expect(f"the exit code and messages for {log.name}", (code, err), (0, b""))
    expect("the lines", klamm_out("consume", log.stem, "-e", *to), log.read_bytes())
    times = [int(line) / 1000 for line in klamm_out("consume", log.stem, "-e", "-f", "%T\\n", *to).split()]
    expect(f"{times} are between {began} and {ended}", began - 1 <= min(times) and max(times) <= ended, True)


def reads_nginx(folder: Path, zone: str) -> None:
    folder.mkdir()
    port, began = free_ports(), time.time()
    temporary = "".join(f"{kind}_temp_path tmp;" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    (folder / "nginx.conf").write_text(f"""user root root; daemon off; master_process off; pid pid; error_log error.log notice; events {{}}
        http {{ {temporary} access_log access.log; server {{ listen 127.0.0.1:{port}; }} }}""")
    command = [f"{peer('servers')}/nginx", "-p", str(folder), "-c", "nginx.conf", "-e", "error.log"]
    with subprocess.Popen(command, env={**os.environ, "TZ": zone}) as nginx:
        try:
            wait_until("nginx", (folder / "pid").exists)
            connection = http.client.HTTPConnection("127.0.0.1", port)
            connection.request("GET", "/missing")
            expect("the status", connection.getresponse().status, 404)
            connection.close()
        finally:
            nginx.terminate()
    expect_times(folder / "access.log", began, "--parse", "combined")
    expect_times(folder / "error.log", began, "--parse", r"^(?<time>\S+ \S+)", "--time-zone", zone)


def reads_postgresql(folder: Path, zone: str) -> None:
    folder.mkdir()
    programs, began = peer("servers"), time.time()
    # PostgreSQL refuses to run as root.
    user = ["unshare", "--map-user=65534", "--map-group=65534"] if os.geteuid() == 0 else []
    subprocess.run([*user, f"{programs}/initdb", "--no-sync", str(folder / "db")], capture_output=True, check=True)
    server = [*user, f"{programs}/postgres", "--single", "-j", "-D", str(folder / "db"), "-c", f"log_timezone={zone}", "postgres"]
    log = folder / "postgresql.log"
    log.write_bytes(subprocess.run(server, input=b"select 1\n  from nowhere;\n\n", capture_output=True, check=True).stderr)
    pattern = ("--parse", r"^(?<time>\S+ \S+ \S+) \[\d+\] (?<level>\w+): +(?<message>.*)$")
    expect_times(log, began, *pattern, "--record-start", r"^\d{4}-", "--flush=0", "--time-zone", zone)
    statements = klamm_out("count", log.stem, *pattern, "--where", '.level == "STATEMENT"', "-d", folder / "data")
    expect("the statements of several lines", statements, b"1\n")


def loses_only_rejected_lines(folder: Path, to: tuple[str, ...], ships: bool) -> None:
    folder.mkdir()
    now = int(time.time())
    lines = [f'{{"k":{"null" if number % 700 == 5 else number},"t":{now + 7200 * (number % 900 == 7)}}}' for number in range(3000)]
    (folder / "app.log").write_text("\n".join(lines) + "\n")
    klamm_out("topics", "create", folder.name, "--config", "cleanup.policy=compact", *to)
    flags = ["--resume"] if ships else ["-k", "", "-Z"]
    code, _, err = run_klamm("produce", folder.name, folder / "app.log", "--key-field", ".k", "--timestamp-field", ".t",
                             "-X", "batch.size=4000", *flags, *to)
    kept = [line for line in lines if "null" not in line and (ships or str(now) in line)]
    expect("exit code", code, 1)
    expect_in("the summary", f"{len(lines) - len(kept)} of 3000 records".encode(), err)
    expect("the lines", read_settled(folder.name, to, len(kept)), kept)


def cases(world: World, book: Book) -> None:
    for name in PROGRAMS:
        for stop in world.some([signal.SIGINT, signal.SIGTERM], 1):
            book.case(f"{name}, {stop.name}: the topic equals the file", keeps_what_a_file_keeps, world.folder / f"{name}-{stop}", name, stop)
    for zone in world.some(ZONES, 1):
        book.case(f"nginx in {zone}: each line has its time", reads_nginx, world.folder / f"nginx-{ZONES.index(zone)}", zone)
        book.case(f"PostgreSQL in {zone}: each line has its time", reads_postgresql, world.folder / f"pg-{ZONES.index(zone)}", zone)
    others = [(setup, follows) for setup in logback.OTHER_SETUPS for follows in (True, False)] + [(logback.SPRING_BOOT, False)]
    for number, (setup, follows) in enumerate([(logback.SPRING_BOOT, True), *world.some(others, 1)]):
        book.case(f"Logback's {setup.pattern}, {'--follow' if follows else '--resume'} {setup.argument}: each line once",
                  logback.ships_each_line_once, world.folder / f"logback-{number}", setup, follows)
    kafka = world.broker("kafka")
    for name in ("piped", "shipped"):
        book.case(f"kafka, {name}: a rejected line costs no other", loses_only_rejected_lines, world.folder / name,
                  ("-b", kafka.bootstrap), name == "shipped")
    kafka.stop()
