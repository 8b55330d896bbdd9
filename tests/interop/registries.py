"""Registries of schemas: processes of `klamm registry` and of Apicurio, and questions to them as a plain client of HTTP asks."""

import contextlib
import http.client
import json
import re
import signal
import subprocess
import time
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlsplit

from harness import HERE, Mismatch, World, expect, klamm, read_line, tail

Answer = tuple[int, Any]

AVRO = '{"type":"record","name":"Order","namespace":"shop","fields":[{"name":"id","type":"int"},{"name":"note","type":"string"}%s]}'
PROTOBUF = 'syntax = "proto3";\npackage shop;\n\nmessage Order {\n  int32 id = 1;\n  string note = 2;\n%s}\n'
JSON_SCHEMA = '{"type":"object","title":"Order","properties":{"id":{"type":"integer"},"note":{"type":"string"}%s},"additionalProperties":false}'

# By the name of the language: an order, one with a field more that both sides get along without, and one that no reader of the
# others can read.
LANGUAGES = {
    "AVRO": (AVRO % "", AVRO % ',{"name":"currency","type":"string","default":"EUR"}', AVRO % ',{"name":"price","type":"int"}'),
    "PROTOBUF": (PROTOBUF % "", PROTOBUF % "  string currency = 3;\n", PROTOBUF.replace("int32 id", "string id") % ""),
    "JSON": (JSON_SCHEMA % "", JSON_SCHEMA % ',"currency":{"type":"string"}', JSON_SCHEMA.replace("integer", "boolean") % ""),
}


class Registry:
    """One process. `where` names its cluster or its directory; it is asked at `url`."""

    base = ""  # What the paths of Confluent's API begin with.

    def __init__(self, folder: Path, name: str, *where: Any) -> None:
        self.log = folder / f"{name}.out"
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen([klamm(), "registry", "--listen", "127.0.0.1:0", *map(str, where)],
                                            stdout=subprocess.PIPE, stderr=log, start_new_session=True, text=True)
        line = read_line(self.process, 30)
        found = re.fullmatch(r"ready listener=(\S+)\n", line)
        if not found:
            self.kill()
            raise Mismatch(f"klamm registry: no ready line but {line!r}; {tail(self.log)}")
        self.url = found[1]
        self.address = urlsplit(self.url).netloc

    def ask(self, method: str, path: str, body: Any = None, seconds: float = 30, headers: dict[str, str] | None = None) -> Answer:
        """Status and body: from JSON where it is some. Bytes are sent as they are."""
        connection = http.client.HTTPConnection(self.address, timeout=seconds)
        with contextlib.closing(connection):
            given = body if isinstance(body, bytes) or body is None else json.dumps(body).encode()
            connection.request(method, self.base + path, given, {"Content-Type": "application/vnd.schemaregistry.v1+json", **(headers or {})})
            answer = connection.getresponse()
            text = answer.read().decode()
        with contextlib.suppress(ValueError):
            return answer.status, json.loads(text)
        return answer.status, text

    def get(self, path: str) -> Any:
        return self.must("GET", path)

    def must(self, method: str, path: str, body: Any = None) -> Any:
        """What it answers; a refusal fails the case."""
        status, answer = self.ask(method, path, body)
        expect(f"status of {method} {path}: {answer}", status // 100, 2)
        return answer

    def register(self, subject: str, schema: str, language: str = "AVRO", **more: Any) -> int:
        answer = self.must("POST", f"/subjects/{name(subject)}/versions", {"schema": schema, "schemaType": language, **more})
        return answer["id"]

    def refuses(self, code: int, method: str, path: str, body: Any = None) -> str:
        """Its message. The code of the API begins with the status of HTTP."""
        status, answer = self.ask(method, path, body)
        expect(f"{method} {path}: {answer}", (status, isinstance(answer, dict) and answer.get("error_code")), (int(str(code)[:3]), code))
        return answer["message"]

    def memory_mib(self) -> int:
        """The most that it has had in memory."""
        found = re.search(r"^VmHWM:\s+(\d+) kB", Path(f"/proc/{self.process.pid}/status").read_text(), re.MULTILINE)
        assert found, "Linux says so of every process"
        return int(found[1]) // 1024

    def stop(self) -> None:
        self.process.send_signal(signal.SIGTERM)
        expect("exit code after SIGTERM", self.process.wait(20), 0)

    def kill(self) -> None:
        with contextlib.suppress(ProcessLookupError):
            self.process.kill()
        self.process.wait()


class Apicurio(Registry):
    """Apicurio's registry, asked by its version of Confluent's API. It keeps schemas in memory alone."""

    base = "/apis/ccompat/v6"

    def __init__(self, folder: Path, *options: str) -> None:
        jar = subprocess.run([HERE / "peers/clients", "apicurio"], stdout=subprocess.PIPE, text=True, check=True).stdout.strip()
        self.log = folder / "apicurio.out"
        with open(self.log, "wb") as log:
            self.process = subprocess.Popen(["java", *options, "-Dquarkus.http.host=127.0.0.1", "-Dquarkus.http.port=0", "-jar", jar],
                                            stdout=log, stderr=log, cwd=folder, start_new_session=True, text=True)
        deadline = time.monotonic() + 180
        while not (found := re.search(r"Listening on: http://(\S+:\d+)", self.log.read_text())):
            if self.process.poll() is not None or time.monotonic() > deadline:
                self.kill()
                raise Mismatch(f"Apicurio does not listen; {tail(self.log)}")
            time.sleep(0.05)
        self.address = found[1]
        self.url = f"http://{self.address}{self.base}"

    def stop(self) -> None:
        self.kill()


def name(subject: str) -> str:
    """A name as a part of a path."""
    return quote(subject, safe="")


def start(world: World, label: str, *where: Any) -> Registry:
    """A registry that ends with the run. Without `where` it has a directory of its own, and no broker."""
    registry = Registry(world.folder, f"registry-{label}", *(where or ("-d", world.folder / f"schemas-{label}")))
    world.running.append(registry)
    return registry
