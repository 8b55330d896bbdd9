"""The commands log in to Apache Kafka with tokens from a mock identity provider and from a command, and outlive them."""

import json
import os
import select
import socket
import ssl
import subprocess
import threading
from base64 import b64encode
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qs

from harness import Book, World, expect, expect_in, free_ports, klamm, klamm_out, read_line, run_klamm, wait_until
from secured import SECURITY, Issuer, Secured, module


class Provider(ThreadingHTTPServer):
    """Issues tokens of `seconds` to the client anna. It is also a proxy to the ports of loopback."""

    def __init__(self, issuer: Issuer, seconds: int, certificate: Path | None = None) -> None:
        super().__init__(("127.0.0.1", 0), TokenRequest)
        self.issuer, self.seconds, self.issued = issuer, seconds, 0
        self.url = f"http{'s' if certificate else ''}://127.0.0.1:{self.server_port}/token"
        self.tunnels: list[str] = []
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificate)
            self.socket = context.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, daemon=True).start()


class TokenRequest(BaseHTTPRequestHandler):
    server: Provider

    def do_POST(self) -> None:
        form = parse_qs(self.rfile.read(int(self.headers["Content-Length"])).decode())
        is_known = self.headers["Authorization"] == f"Basic {b64encode(b'anna:sesame').decode()}"
        status, answer = 401, json.dumps({"error": "invalid_client"})
        if is_known and form["grant_type"] == ["client_credentials"]:
            self.server.issued += 1
            status, answer = 200, json.dumps({"access_token": self.server.issuer.token("anna", self.server.seconds)})
        self.send_response(status)
        self.send_header("Content-Length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer.encode())

    def do_CONNECT(self) -> None:
        self.server.tunnels.append(self.path)
        with socket.create_connection(("127.0.0.1", int(self.path.split(":")[1]))) as target:
            self.send_response(200)
            self.end_headers()
            other = {target: self.connection, self.connection: target}
            while data := (ready := select.select(list(other), [], [])[0][0]).recv(1 << 16):
                other[ready].sendall(data)

    def log_message(self, format: str, *args: object) -> None:
        pass


def properties(broker: Secured, name: str, *lines: str) -> Path:
    file = broker.folder / f"{name}.properties"
    common = [f"bootstrap.servers={broker.encrypted}", "security.protocol=SASL_SSL", "sasl.mechanism=OAUTHBEARER",
              f"ssl.ca.location={broker.certificate}"]
    file.write_text("\n".join([*common, *lines]))
    return file


def exchange(file: Path) -> None:
    klamm_out("produce", file.stem, "-F", file, given="one\n")
    expect("the records", klamm_out("consume", file.stem, "-e", "-F", file), b"one\n")


def refused(file: Path, words: str) -> None:
    code, _, err = run_klamm("topics", "list", "-F", file)
    expect("the exit code", code, 1)
    expect_in("the message", words, err.decode())


def goes_through(proxy: Provider, provider: Provider, file: Path) -> None:
    for port in (proxy.server_port, free_ports()):
        klamm_out("topics", "list", "-F", file, env={"PATH": os.environ["PATH"], "https_proxy": f"http://127.0.0.1:{port}"})
        expect("the tunnels", proxy.tunnels, [f"127.0.0.1:{provider.server_port}"])


def outlives_tokens(broker: Secured, provider: Provider, file: Path) -> None:
    klamm_out("produce", "followed", "-b", broker.open, given="first\n")
    command = [klamm(), "consume", "followed", "-u", "-F", str(file)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as consumer:
        try:
            expect("the first record", read_line(consumer, 30).strip(), "first")
            wait_until("the first token has expired", lambda: provider.issued >= 3, 60)
            klamm_out("produce", "followed", "-b", broker.open, given="second\n")
            expect("the second record", read_line(consumer, 30).strip(), "second")
        finally:
            consumer.terminate()
        expect("its messages", consumer.communicate()[1], "")


def cases(world: World, book: Book) -> None:
    broker = Secured(world, "kafka", "providers", "connections.max.reauth.ms=3600000", users={})
    lasting, brief = Provider(broker.issuer, 3600), Provider(broker.issuer, 5)
    endpoint = "sasl.oauthbearer.token.endpoint.url="
    librdkafka = ["sasl.oauthbearer.method=oidc", "sasl.oauthbearer.client.id=anna", "sasl.oauthbearer.client.secret=sesame",
                  "sasl.oauthbearer.extensions=logicalCluster=lkc-1,identityPoolId=pool-1"]
    java = [f"sasl.login.callback.handler.class={SECURITY}.oauthbearer.OAuthBearerLoginCallbackHandler",
            f"sasl.jaas.config={module('OAUTHBEARER', clientId='anna', clientSecret='sesame', extension_logicalCluster='lkc-1')}"]
    token = broker.folder / "token"
    token.write_text(broker.issuer.token("anna"))
    book.case("librdkafka's properties", exchange, properties(broker, "librdkafka", endpoint + lasting.url, *librdkafka))
    book.case("Java's properties", exchange, properties(broker, "java", endpoint + lasting.url, *java))
    book.case("a token command", exchange, properties(broker, "command", f"sasl.oauthbearer.token.command=cat {token}"))
    book.case("a token of another issuer", refused,
              properties(broker, "stranger", "sasl.oauthbearer.token.command=echo " + Issuer(broker.folder / "stranger").token("anna")),
              "invalid_token")
    book.case("a consumer outlives its tokens", outlives_tokens, broker, brief, properties(broker, "brief", endpoint + brief.url, *librdkafka))
    encrypted = Provider(broker.issuer, 3600, broker.folder / "node.pem")
    book.case("the endpoint is reached through https_proxy, or else directly", goes_through, lasting, encrypted,
              properties(broker, "proxied", endpoint + encrypted.url, *librdkafka))
    for provider in (lasting, brief, encrypted):
        provider.shutdown()
