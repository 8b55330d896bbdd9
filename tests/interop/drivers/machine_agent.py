"""Runs in the virtual machine: takes bash scripts from its serial port, a line of JSON each, and answers in the same way."""

import json
import subprocess
import tempfile
from pathlib import Path


def answer(script: str, seconds: int) -> dict[str, object]:
    # A pipe would stay open for as long as anything that the script has started.
    with tempfile.TemporaryFile("w+", errors="replace") as out, tempfile.TemporaryFile("w+", errors="replace") as err:
        command = ["timeout", "--kill-after=10", str(seconds), "bash", "-euo", "pipefail", "-c", script]
        code = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=out, stderr=err).returncode
        out.seek(0)
        err.seek(0)
        return {"code": code, "out": out.read(), "err": err.read()}


def main() -> None:
    # The port can be opened only once.
    with open(next(Path("/dev").glob("vport*")), "r+b", buffering=0) as port, \
         open(port.fileno(), closefd=False) as requests, open(port.fileno(), "w", closefd=False) as answers:
        for line in requests:
            print(json.dumps(answer(**json.loads(line))), file=answers, flush=True)


main()
