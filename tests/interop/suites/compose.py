"""`serve --environment` with variables of the kinds that compose files for Kafka's image have: one node, a cluster of combined
nodes and one with its own controller, each with plain text, TLS from JKS files and SASL from a JAAS file."""

import itertools
import os
import subprocess
from pathlib import Path

from harness import Book, Mismatch, World, expect, expect_in, free_ports, klamm, klamm_out, read_line, run_klamm, tail

LAYOUTS = {"one node": ["broker,controller"], "combined nodes": ["broker,controller"] * 3,
           "an isolated controller": ["controller", "broker", "broker"]}
# The names of the listeners between brokers and for clients.
LISTENERS = {"PLAINTEXT": ("PLAINTEXT", "PLAINTEXT_OUT"), "SSL": ("SSL-IN", "SSL"),
             "SASL_PLAINTEXT": ("SASL_PLAINTEXT", "SASL_PLAINTEXT_OUT")}
PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"
JAAS = f"""// Brokers, and clients at any listener.
KafkaServer {{
    {PLAIN}
    username="node" password="node-word"
    user_node="node-word"
    user_ida="ida-word";
}};
"""


def make_secrets(folder: Path) -> Path:
    """One self-signed certificate for brokers and clients, which names no host."""
    folder.mkdir()
    for words in ("-genkeypair -keyalg RSA -dname CN=shop -keystore keys.jks -keypass key-word",
                  "-exportcert -keystore keys.jks -file shop.crt", "-importcert -noprompt -keystore trust.jks -file shop.crt"):
        subprocess.run(["keytool", "-J-XX:TieredStopAtLevel=1", *words.split(), "-storetype", "JKS", "-storepass", "store-word"],
                       cwd=folder, check=True, capture_output=True)
    for name, text in {"store": "store-word\n", "key": "key-word\n", "jaas.conf": JAAS}.items():
        (folder / name).write_text(text)
    return folder


def security(world: World, protocol: str) -> tuple[dict[str, str], str]:
    """The variables of a broker, and the properties of a client."""
    if protocol == "PLAINTEXT":
        return {}, ""
    secrets = world.once("secrets", lambda: make_secrets(world.folder / "secrets"))
    if protocol == "SSL":
        files = {"KEYSTORE_FILENAME": "keys.jks", "KEYSTORE_CREDENTIALS": "store", "KEY_CREDENTIALS": "key",
                 "TRUSTSTORE_FILENAME": "trust.jks", "TRUSTSTORE_CREDENTIALS": "store"}
        variables = {**{f"KAFKA_SSL_{name}": str(secrets / file) for name, file in files.items()},
                     "KAFKA_SSL_CLIENT_AUTH": "required", "KAFKA_SSL_ENDPOINT_IDENTIFICATION_ALGORITHM": ""}
        return variables, (f"ssl.keystore.location={secrets}/keys.jks\nssl.keystore.password=store-word\nssl.key.password=key-word\n"
                           f"ssl.truststore.location={secrets}/trust.jks\nssl.truststore.password=store-word\n"
                           "ssl.endpoint.identification.algorithm=\nssl.client.auth=required\n")
    variables = {"KAFKA_SASL_ENABLED_MECHANISMS": "PLAIN", "KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL": "PLAIN",
                 "KAFKA_OPTS": f"-Xss1m -Djava.security.auth.login.config={secrets}/jaas.conf"}
    return variables, f'sasl.mechanism=PLAIN\nsasl.jaas.config={PLAIN} \\\n  username="ida" \\\n  password="ida-word";\n'


def variables_of(roles: list[str], protocol: str, ports: list[int], node: int) -> dict[str, str]:
    """A node has three ports: for controllers, brokers and clients."""
    inside, outside = LISTENERS[protocol]
    own, port = roles[node], ports[node]
    of_broker = [f"{inside}://127.0.0.1:{port + 1}", f"{outside}://127.0.0.1:{port + 2}"] if "broker" in own else []
    variables = {
        "CLUSTER_ID": "c2hvcC1vZi10aGUtdGVzdA", "KAFKA_NODE_ID": str(node + 1), "KAFKA_PROCESS_ROLES": own,
        "KAFKA_CONTROLLER_QUORUM_VOTERS": ",".join(f"{at + 1}@127.0.0.1:{ports[at]}" for at, it in enumerate(roles) if "controller" in it),
        "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER", "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": "1",
        "KAFKA_LISTENERS": ",".join(of_broker + [f"CONTROLLER://127.0.0.1:{port}"] * ("controller" in own)),
    }
    if of_broker:
        variables |= {"KAFKA_ADVERTISED_LISTENERS": ",".join(of_broker), "KAFKA_INTER_BROKER_LISTENER_NAME": inside,
                      "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": f"CONTROLLER:PLAINTEXT,{inside}:{protocol},{outside}:{protocol}"}
    return variables


def serves(world: World, roles: list[str], protocol: str) -> None:
    ports = [free_ports(3) for _ in roles]
    folder = world.folder / f"compose-{ports[0]}"
    folder.mkdir()
    secured, properties = security(world, protocol)
    client = folder / "client.properties"
    client.write_text(f"security.protocol={protocol}\n{properties}")
    nodes = []
    try:
        for node, own in enumerate(roles):
            variables = {**variables_of(roles, protocol, ports, node), **(secured if "broker" in own else {}),
                         "KAFKA_LOG_DIRS": str(folder / str(node))}
            with (folder / f"{node}.log").open("w") as log:
                nodes.append(subprocess.Popen([klamm(), "serve", "--environment"], env={**os.environ, **variables},
                                              stdout=subprocess.PIPE, stderr=log, text=True))
        for node, process in enumerate(nodes):
            if not read_line(process, 90).startswith("ready "):
                raise Mismatch(f"node {node + 1} is not ready: {tail(folder / f'{node}.log')}")
        bootstrap, brokers = f"127.0.0.1:{ports[-1] + 2}", sum("broker" in own for own in roles)
        world.tools().out("topics", "--bootstrap-server", bootstrap, "--command-config", client, "--create", "--topic", "orders",
                          "--replication-factor", brokers, "--config", f"min.insync.replicas={brokers}")
        klamm_out("produce", "orders", "-b", bootstrap, "-F", client, given="one\n")
        expect("what every replica has", klamm_out("consume", "orders", "-e", "-b", bootstrap, "-F", client), b"one\n")
        if protocol != "PLAINTEXT":
            client.write_text("".join(line for line in client.read_text().replace("ida-word", "wrong").splitlines(keepends=True)
                                      if "keystore" not in line))
            code, out, _ = run_klamm("check", "-b", bootstrap, "-F", client)
            expect("exit code without the right credentials", code, 4)
            expect_in("the cause", b"client certificate" if protocol == "SSL" else b"login", out)
    finally:
        for process in nodes:
            process.kill()
            process.wait()


def cases(world: World, book: Book) -> None:
    for protocol, layout in itertools.chain(*(world.some([(it, layout) for layout in LAYOUTS], 1) for it in LISTENERS)):
        book.case(f"{layout} with {protocol}", serves, world, LAYOUTS[layout], protocol)
