"""Schemas on the command line, and in a broker with `--registry`, whose address the commands learn from it."""

import json
from dataclasses import dataclass
from typing import Any

from harness import Book, World, expect, expect_in, free_ports, klamm_out, run_klamm
from registries import LANGUAGES

ORDERS = '{"id":1,"note":"a"}\n{"id":2,"note":"b"}\n'


@dataclass
class Shell:
    bootstrap: str
    url: str

    def register(self, subject: str, language: str, schema: str, *more: str) -> None:
        klamm_out("schemas", "register", subject, "-", "--type", language, "--schemas", self.url, *more, given=schema)

    def produce(self, topic: str, lines: str, *more: str) -> tuple[int, str]:
        code, _, said = run_klamm("produce", topic, "-b", self.bootstrap, *more, given=lines)
        return code, said.decode()

    def consume(self, topic: str, *more: str) -> str:
        return klamm_out("consume", topic, "-e", "-b", self.bootstrap, *more).decode()


def there_and_back(shell: Shell, language: str) -> None:
    old, new, incompatible = LANGUAGES[language]
    subject = f"{language}-value"
    shell.register(subject, language, old)
    checks = [run_klamm("schemas", "check", subject, "-", "--type", language, "--schemas", shell.url, given=it)[0] for it in (new, incompatible)]
    expect("exit codes of check", checks, [0, 4])
    code, said = shell.produce(language, ORDERS + '{"id":[],"note":"c"}\n', "--schema", subject)
    expect("exit code", code, 1)
    expect_in("line and field", "stdin:3: .id: ", said)
    expect("records", shell.consume(language, "--schemas", "auto"), ORDERS)
    expect("fields of chosen records", shell.consume(language, "--where", ".id > 1", "-f", "%s{.note}\n"), "b\n")


def plain_keys(shell: Shell) -> None:
    shell.register("longs-value", "AVRO", '"int"')
    keys = [number.to_bytes(8, "big").hex() for number in (7, 1 << 24 | 0xffffff, 1_700_000_000_000)]
    lines = "".join(f"{key} 5\n" for key in keys)
    expect("produce", shell.produce("longs", lines, "--schema", "longs-value", "-f", "%k{hex} %s\n"), (0, ""))
    expect("records", shell.consume("longs", "--schemas", "auto", "-f", "%k{hex} %s\n"), lines)


def references(shell: Shell) -> None:
    """Top needs B twice: by itself and through C. B needs A, whose decimal has a default."""
    def register(name: str, needs: str, *fields: Any) -> None:
        schema = {"type": "record", "name": name, "fields": [*fields, *({"name": it, "type": it} for it in needs)]}
        shell.register(name, "AVRO", json.dumps(schema), *(f"--reference={it}={it}:1" for it in needs))

    register("A", "", {"name": "d", "type": {"type": "bytes", "logicalType": "decimal", "precision": 4, "scale": 1}, "default": "1"})
    for name, needs in (("B", "A"), ("C", "B"), ("Top", "CB")):
        register(name, needs)
    expect("produce", shell.produce("top", '{"C":{"B":{"A":{}}},"B":{"A":{"d":1}}}', "--schema", "Top"), (0, ""))
    expect("record", shell.consume("top", "--schemas", "auto"), '{"C":{"B":{"A":{"d":"4.9"}}},"B":{"A":{"d":"1.0"}}}\n')


def checked(shell: Shell) -> None:
    shell.register("checked-value", "AVRO", '"string"')
    shell.register("other-value", "AVRO", '"bytes"')
    expect("its own schema", shell.produce("checked", '"a"', "--schema", "checked-value"), (0, ""))
    for more, why in (((), "names no schema"), (("--schema", "other-value"), "which subject checked-value does not have")):
        _, said = shell.produce("checked", '"b"', *more)
        expect_in("the code", "INVALID_RECORD", said)
        expect_in("the reason", why, said)
    expect("records", shell.consume("checked", "--schemas", "auto"), '"a"\n')


def cases(world: World, book: Book) -> None:
    address = f"127.0.0.1:{free_ports(1)}"
    # An election that waited for more registries would make every registration fail.
    broker = world.broker("klamm", "with-registry", ["--registry", address, "--topic", "checked:1,confluent.value.schema.validation=true",
                                                    "--set", "group.initial.rebalance.delay.ms=600000"])
    shell = Shell(broker.bootstrap, f"http://{address}")
    expect("its second line", broker.process.stdout.readline(), f"ready registry={shell.url}\n")
    for language in LANGUAGES:
        book.case(f"JSON lines to {language} and back", there_and_back, shell, language)
    book.case("keys that are numbers name no schema", plain_keys, shell)
    book.case("references that meet again", references, shell)
    book.case("the broker refuses records without a schema of their topic", checked, shell)
