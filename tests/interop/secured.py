"""A broker whose clients log in, with TLS and without, and clients that take the files that klamm writes for them."""

import json
import os
import subprocess
import time
from base64 import b64decode, b64encode, urlsafe_b64encode
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from harness import HERE, KAFKA, PEERS_HOME, Driver, DriverError, KafkaBroker, KlammBroker, World, expect, free_ports, wait_until

PASSWORDS = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")
MECHANISMS = (*PASSWORDS, "OAUTHBEARER")
MODULES = {
    "PLAIN": "plain.PlainLoginModule",
    "SCRAM-SHA-256": "scram.ScramLoginModule",
    "SCRAM-SHA-512": "scram.ScramLoginModule",
    "OAUTHBEARER": "oauthbearer.OAuthBearerLoginModule",
}
SECURITY = "org.apache.kafka.common.security"
ISSUER, AUDIENCE = "https://id.example.org", "kafka"


def module(mechanism: str, **options: str) -> str:
    """A line of JAAS."""
    words = [f"{SECURITY}.{MODULES[mechanism]}", "required", *(f'{name}="{value}"' for name, value in options.items())]
    return " ".join(words) + ";"


def openssl(*args: str | Path, given: bytes = b"") -> bytes:
    return subprocess.run(["openssl", *args], input=given, check=True, capture_output=True).stdout


def url_base64(data: bytes) -> str:
    return urlsafe_b64encode(data).rstrip(b"=").decode()


class Issuer:
    """Signs tokens for OAUTHBEARER."""

    def __init__(self, folder: Path) -> None:
        folder.mkdir()
        self.key, self.keys = folder / "key.pem", folder / "keys.json"
        openssl("genrsa", "-out", self.key, "2048")
        modulus = bytes.fromhex(openssl("rsa", "-in", self.key, "-noout", "-modulus").decode().strip().removeprefix("Modulus="))
        key = {"kty": "RSA", "alg": "RS256", "use": "sig", "kid": "one", "n": url_base64(modulus), "e": "AQAB"}
        self.keys.write_text(json.dumps({"keys": [key]}))

    def token(self, user: str, seconds: int = 3600) -> str:
        now = int(time.time())
        claims = {"sub": user, "iss": ISSUER, "aud": AUDIENCE, "iat": now, "exp": now + seconds}
        parts = ({"alg": "RS256", "kid": "one"}, claims)
        said = ".".join(url_base64(json.dumps(part).encode()) for part in parts)
        return f"{said}.{url_base64(openssl('dgst', '-sha256', '-sign', self.key, given=said.encode()))}"


class Secured:
    """klamm or Apache Kafka with three listeners: for everybody, for logins, and for logins over TLS."""

    def __init__(self, world: World, kind: str, name: str, *settings: str, users: dict[str, str]) -> None:
        self.world = world
        self.folder = world.folder / name
        self.folder.mkdir()
        self.users = users
        self.issuer = Issuer(self.folder / "issuer")
        self.certificate = self.folder / "certificate.pem"
        self.make_certificate()
        port = free_ports(4)
        self.open, self.plain, self.encrypted = (f"127.0.0.1:{port + place}" for place in (0, 2, 3))
        self.broker = self.start(kind, port, [*settings, *self.settings()])
        world.running.append(self.broker)
        for user, password in users.items():
            self.add(user, password)

    def make_certificate(self) -> None:
        key = self.folder / "key.pem"
        openssl("req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2", "-subj", "/CN=broker",
                "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", self.certificate)
        (self.folder / "node.pem").write_text(key.read_text() + self.certificate.read_text())

    def settings(self) -> list[str]:
        """The same for both brokers."""
        known = {f"user_{user}": password for user, password in self.users.items()}
        logins = [f"listener.name.{listener}.{mechanism.lower()}.sasl.jaas.config={module(mechanism, **known if mechanism == 'PLAIN' else {})}"
                  for listener in ("plaintext_2", "plaintext_3") for mechanism in MECHANISMS]
        validator = f"{SECURITY}.oauthbearer.OAuthBearerValidatorCallbackHandler"
        return [
            *logins,
            *(f"listener.name.{listener}.oauthbearer.sasl.server.callback.handler.class={validator}"
              for listener in ("plaintext_2", "plaintext_3")),
            "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_2:SASL_PLAINTEXT,PLAINTEXT_3:SASL_SSL",
            f"sasl.enabled.mechanisms={','.join(MECHANISMS)}",
            f"sasl.oauthbearer.jwks.endpoint.url={self.issuer.keys.as_uri()}",
            f"sasl.oauthbearer.expected.issuer={ISSUER}",
            f"sasl.oauthbearer.expected.audience={AUDIENCE}",
            "group.initial.rebalance.delay.ms=0",
            "ssl.keystore.type=PEM",
            f"ssl.keystore.location={self.folder / 'node.pem'}",
        ]

    def start(self, kind: str, port: int, settings: list[str]) -> KlammBroker | KafkaBroker:
        if kind == "klamm":
            chosen = [word for setting in settings for word in ("--set", setting)]
            return KlammBroker(self.folder / "1", "--listen", self.plain, "--listen", self.encrypted, *chosen, port=port)
        listeners = f"PLAINTEXT://{self.open},PLAINTEXT_2://{self.plain},PLAINTEXT_3://{self.encrypted}"
        settings = [*settings, f"advertised.listeners={listeners}", f"listeners={listeners},CONTROLLER://127.0.0.1:{port + 1}"]
        chosen = [word for setting in settings for word in ("--set", setting)]
        return KafkaBroker(self.folder, *chosen, port=port, java=allowing([self.issuer.keys]))

    def add(self, user: str, password: str) -> None:
        """Kafka's tool gives the user passwords for SCRAM, one in a request."""
        def configs(*args: str) -> str:
            entity = ["--entity-type", "users", "--entity-name", user]
            return str(self.world.tools().out("configs", "--bootstrap-server", self.open, *entity, *args))

        for mechanism in ("SCRAM-SHA-256", "SCRAM-SHA-512"):
            configs("--alter", "--add-config", f"{mechanism}=[password={password}]")
        # Kafka's brokers follow the controller a moment later.
        wait_until(f"{user} is known", lambda: "SCRAM-SHA-512" in configs("--describe"))

    def login(self, user: str, mechanism: str, has_tls: bool = False, secret: str | None = None) -> Path:
        """A folder with the files that the user's clients take; with the right password or token where no other is given."""
        folder = self.folder / "-".join([user, mechanism, "tls" if has_tls else "open", "wrong" if secret else "right"])
        folder.mkdir(exist_ok=True)
        both = {
            "bootstrap.servers": self.encrypted if has_tls else self.plain,
            "security.protocol": "SASL_SSL" if has_tls else "SASL_PLAINTEXT",
            "sasl.mechanism": mechanism,
        }
        java, librdkafka = dict(both), dict(both)
        if mechanism == "OAUTHBEARER":
            token = folder / "token"
            token.write_text(secret or self.issuer.token(user))
            java["sasl.jaas.config"] = module(mechanism)
            java["sasl.login.callback.handler.class"] = f"{SECURITY}.oauthbearer.OAuthBearerLoginCallbackHandler"
            java["sasl.oauthbearer.token.endpoint.url"] = token.as_uri()
        else:
            password = secret or self.users[user]
            java["sasl.jaas.config"] = module(mechanism, username=user, password=password)
            librdkafka |= {"sasl.username": user, "sasl.password": password}
        if has_tls:
            java |= {"ssl.truststore.type": "PEM", "ssl.truststore.location": str(self.certificate)}
            librdkafka["ssl.ca.location"] = str(self.certificate)
        for name, properties in (("client", java), ("librdkafka", librdkafka)):
            (folder / f"{name}.properties").write_text("".join(f"{key}={value}\n" for key, value in properties.items()))
        return folder


def allowing(files: Sequence[Path]) -> str:
    """Java reads keys and tokens only where its user allows it."""
    urls = ",".join(file.as_uri() for file in files)
    names = ",".join(map(str, files))
    return f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={urls} -Dorg.apache.kafka.sasl.oauthbearer.allowed.files={names}"


class Go:
    """Go's clients have their login from the environment."""

    def __init__(self, world: World, name: str) -> None:
        self.name = name
        self.binary = world.once("go None", lambda: world.build_go(None))

    def driver(self, folder: Path) -> Driver:
        properties = read(folder)
        env = dict(os.environ)
        if "ssl.ca.location" in properties:
            env |= {"KAFKA_TLS": "1", "SSL_CERT_FILE": properties["ssl.ca.location"]}
        if mechanism := properties.get("sasl.mechanism"):
            secret = (folder / "token").read_text() if mechanism == "OAUTHBEARER" else properties["sasl.password"]
            env["KAFKA_LOGIN"] = f"{mechanism} {properties.get('sasl.username', '-')} {secret}"
        return Driver([self.binary, self.name, properties["bootstrap.servers"]], env=env)

    def produce(self, folder: str, topic: str, values: list[str]) -> None:
        one = self.driver(Path(folder))
        records: list[dict[str, Any]] = [
            {"partition": 0, "timestamp": None, "key": None, "value": b64encode(value.encode()).decode(), "headers": []} for value in values]
        try:
            one.produce(topic=topic, records=records, codec="none", idempotent=True)
        finally:
            one.close()

    def consume(self, folder: str, topic: str, count: int) -> dict[str, Any]:
        one = self.driver(Path(folder))
        try:
            records = one.consume(topic=topic, partition=0, count=count)["records"]
        finally:
            one.close()
        return {"values": [b64decode(record["value"] or "").decode() for record in records]}


class Kcat:
    def run(self, folder: str, *args: str, given: str = "") -> str:
        command = ["kcat", "-F", f"{folder}/librdkafka.properties", *args]
        done = subprocess.run(command, input=given, capture_output=True, text=True, timeout=60)
        if done.returncode != 0:
            raise DriverError(f"kcat: exit {done.returncode}: {done.stderr[-600:]}")
        return done.stdout

    def produce(self, folder: str, topic: str, values: list[str]) -> None:
        self.run(folder, "-P", "-t", topic, "-D", "\x1f", given="\x1f".join(values))

    def consume(self, folder: str, topic: str, count: int) -> dict[str, Any]:
        out = self.run(folder, "-C", "-t", topic, "-o", "beginning", "-c", str(count), "-q", "-D", "\x1f")
        return {"values": out.split("\x1f")[:-1]}


def read(folder: Path) -> dict[str, str]:
    lines = (folder / "librdkafka.properties").read_text().splitlines()
    pairs = (line.split("=", 1) for line in lines if line and not line.startswith("#"))
    return {key: value for key, value in pairs}


def client(world: World, name: str) -> Any:
    """One for all suites that produces and consumes by the files of a folder."""
    return world.once(f"secured {name}", lambda: make_client(world, name))


def make_client(world: World, name: str, tokens: Sequence[Path] = ()) -> Any:
    """One that its maker closes. Java's may read `tokens`."""
    drivers = HERE / "drivers"
    if name == "java":
        return Driver([KAFKA, "java", drivers / "SecuredClient.java"], env={**os.environ, "JDK_JAVA_OPTIONS": allowing(tokens)})
    if name == "kafkajs":
        env = {**os.environ, "NODE_HOME": str(PEERS_HOME / "node"), "KAFKAJS_NO_PARTITIONER_WARNING": "1"}
        return Driver(["node", drivers / "secured_client.mjs"], env=env)
    if name == "kcat":
        return Kcat()
    if name in ("franz", "sarama"):
        return Go(world, name)
    return Driver([PEERS_HOME / "python/bin/python", drivers / "secured_clients.py", name])


def exchange(client: Any, folder: Path, topic: str, values: list[str]) -> None:
    client.produce(folder=str(folder), topic=topic, values=values)
    expect("values", client.consume(folder=str(folder), topic=topic, count=len(values))["values"], values)
