"""A shipper beside the real Logback, which is stopped or killed while it compresses a rotated log."""

import gzip
import os
import signal
import subprocess
import time
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from harness import HERE, KAFKA, Mismatch, expect, klamm, klamm_out, run_klamm, wait_until
from suites.shell import peer

PATIENCE_SECONDS = 90
CONFIGURATION = """<configuration>
  <appender name="file" class="ch.qos.logback.core.rolling.RollingFileAppender">
    <file>logs/app.log</file>
    <rollingPolicy class="ch.qos.logback.core.rolling.SizeAndTimeBasedRollingPolicy">
      <fileNamePattern>logs/PATTERN</fileNamePattern>
      <maxFileSize>1MB</maxFileSize>
    </rollingPolicy>
    <encoder><pattern>%msg%n</pattern></encoder>
  </appender>
  <root level="info"><appender-ref ref="file"/></root>
</configuration>
"""


@dataclass(frozen=True)
class Setup:
    """Logback's pattern for rotated files, and the shipper's argument."""

    pattern: str
    argument: str


SPRING_BOOT = Setup("app.log.%d.%i.gz", "app.log")
OTHER_SETUPS = [Setup("app.log.%d.%i.gz", "app.log*"), Setup("app-%d.%i.log.gz", "*.log"), Setup("app-%d-part%i.gz", "app*"),
                Setup("old/app-%d.%i.log.gz", "**/app*")]


def is_compressing(logs: Path) -> bool:
    """Whether a compressed file with some content exists beside its original."""
    originals = [path.name for path in logs.rglob("*.tmp")]
    return any(name.startswith(copy.stem) and copy.stat().st_size > 0 for copy in logs.rglob("*.gz") for name in originals)


def stop_in_compression(logger: subprocess.Popen[bytes], logs: Path) -> None:
    """Waits for a compression that begins after this call. If that ends too soon, the next one is taken."""
    wait_until("the end of a compression", lambda: not is_compressing(logs), PATIENCE_SECONDS)
    deadline = time.monotonic() + PATIENCE_SECONDS
    while time.monotonic() < deadline and logger.poll() is None:
        if is_compressing(logs):
            logger.send_signal(signal.SIGSTOP)
            os.waitpid(logger.pid, os.WUNTRACED)
            if is_compressing(logs):
                return
            logger.send_signal(signal.SIGCONT)
        # A compression is over within the pause of `wait_until`.
        time.sleep(0.002)
    raise Mismatch(f"no compression was seen; the exit code of the logger is {logger.poll()}")


def count_written(logs: Path) -> int:
    """The number that follows that of the last line in any file."""
    texts = [path.read_bytes() for path in logs.rglob("*") if path.suffix in (".log", ".tmp")]
    for path in logs.rglob("*.gz"):
        try:
            texts.append(gzip.decompress(path.read_bytes()))
        except EOFError:
            pass  # Its original still exists.
    return max(int(text.splitlines()[-1].split()[0]) for text in texts if text) + 1


def ships_each_line_once(folder: Path, setup: Setup, follows: bool) -> None:
    logs = folder / "logs"
    logs.mkdir(parents=True)
    (logs / "app.log").touch()
    (folder / "logback.xml").write_text(CONFIGURATION.replace("PATTERN", setup.pattern))
    classpath = subprocess.check_output([KAFKA, "compile", HERE / "drivers/NumberedLog.java", peer("logback")], text=True).strip()
    java = ["java", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dlogback.configurationFile=logback.xml", "-cp", classpath]
    to = ("-d", str(folder / "data"))
    ship = ["produce", "t", str(logs / setup.argument), *to]

    def resume() -> None:
        code, _, err = run_klamm(*ship, "--resume")
        expect("the exit code and messages of a run", (code, err), (0, b""))

    def catch_up() -> None:
        written = count_written(logs)
        if not follows:
            resume()
        wait_until("the lines", lambda: int(klamm_out("count", "t", *to)) >= written, PATIENCE_SECONDS)

    with ExitStack() as processes:
        def start(*command: str) -> subprocess.Popen[bytes]:
            process = processes.enter_context(subprocess.Popen(command, cwd=folder, stdin=subprocess.PIPE))
            processes.callback(process.kill)
            return process

        resume()
        follower = start(str(Path(klamm()).resolve()), *ship, "--follow") if follows else None
        logger = start(*java, "NumberedLog", "0")
        for then in (signal.SIGCONT, signal.SIGCONT, signal.SIGKILL):
            stop_in_compression(logger, logs)
            catch_up()
            logger.send_signal(then)
        logger.wait()
        rotated = len(list(logs.rglob("*.gz")))
        logger = start(*java, "NumberedLog", str(count_written(logs)))
        wait_until("two more rotations", lambda: len(list(logs.rglob("*.gz"))) >= rotated + 2, PATIENCE_SECONDS)
        logger.communicate(b"\n", PATIENCE_SECONDS)
        catch_up()
        if follower:
            follower.terminate()
            expect("the follower's exit code", follower.wait(PATIENCE_SECONDS), 0)
    resume()
    numbers = sorted(int(line.split()[0]) for line in klamm_out("consume", "t", "-e", *to).splitlines())
    expect("the number of records", len(numbers), count_written(logs))
    expect("each line has arrived", numbers == list(range(len(numbers))), True)
