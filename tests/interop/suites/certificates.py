"""Key types, signatures, kinds of certificates, keystores and truststores: klamm accepts what Kafka accepts, or the manual says so.

Each cell is tried as the certificate of a broker and of a command, and as that of their peer, with Kafka's TLS on the other
side. Its expired, untrusted, forged and misnamed variants must be refused.
"""

import itertools
import subprocess
from dataclasses import dataclass
from pathlib import Path

from harness import (
    ROOT,
    SMALL_JVM,
    Book,
    Driver,
    Mismatch,
    World,
    build_java,
    expect,
    expect_in,
    klamm,
    read_line,
    run_klamm,
)
from keystores import AUTHORITY, KEY_PASSWORD, KEYTOOL_KEYS, PEM, PKCS12, Settings, Workshop, store_settings

VERSIONS = ("TLSv1.3", "TLSv1.2")
SUPPORTED = ("rsa2048", "p256", "p384", "p521", "ed25519")
QUICK = "PKCS12 one iteration"
HOST = "subjectAltName=DNS:localhost"
SHAPES = {"usual": HOST, "version 1": "", "CA:TRUE": f"{HOST}\n{AUTHORITY}", "common name only": "basicConstraints=CA:FALSE",
          "below an intermediate": HOST, "version 1 below an intermediate": "", "version 1 root": HOST}
ROOTS = {"version 1 root": "", "root with CA:FALSE": "basicConstraints=CA:FALSE", "root without constraints": "subjectKeyIdentifier=hash",
         "root without keyCertSign": f"{AUTHORITY}\nkeyUsage=digitalSignature"}
# Kafka and klamm both refuse these.
UNFIT = {"root with CA:FALSE": HOST, "root without constraints": HOST, "root without keyCertSign": HOST,
         "CA:TRUE without digitalSignature": f"{HOST}\n{AUTHORITY}\nkeyUsage=keyCertSign",
         "for signing code": f"{HOST}\nextendedKeyUsage=codeSigning"}

# The parts of a cell that klamm refuses, each with a word that its message and the manual must have.
REFUSED = {"rsa1024": "1024", "rsa2560": "2560", "rsa-pss": "RSA-PSS", "ed448": "Ed448", "dsa": "DSA", "secp256k1": "curve",
           "sha1": "sha1", "sha224": "sha224", "md5": "md5", "pss-long-salt": "RSASSA-PSS",
           "PEM pkcs8 SHA1-RC4-128": "RC4", "PEM pkcs8 camellia256": "PBES2", "PKCS12 RC4": "openssl pkcs12"}
REFUSED_BY_KAFKA = ("DSA", "md5", "curve", "PBES2")


@dataclass(frozen=True)
class Cell:
    key: str = "p256"
    signer: str = "p256"
    signature: str = "sha256"
    shape: str = "usual"
    keystore: str = QUICK
    truststore: str = "PEM"

    def __str__(self) -> str:
        return f"{self.key} by {self.signer} {self.signature}, {self.shape}, in {self.keystore}, trusted by {self.truststore}"

    def refusal(self) -> str | None:
        return next((REFUSED[part] for part in (self.key, self.signer, self.signature, self.keystore) if part in REFUSED), None)

    def may_exceed_kafka(self) -> bool:
        """Whether the manual lists its files among those that only klamm reads."""
        form, _, variant = self.keystore.partition(" ")
        is_unusual = variant.startswith(("traditional", "pkcs8 aes", "pkcs8 des3", "pkcs8 SHA1-2DES")) or self.key == "ed25519"
        return (form in ("PEM", "inline") and is_unusual) or self.keystore == "PKCS12 des3" or self.truststore == "PKCS12"


def signature_cells() -> list[Cell]:
    signers = [*itertools.product(SUPPORTED[:4], ("sha256", "sha384", "sha512")), ("rsa2048", "pss"), ("ed25519", "default")]
    return [Cell(key, signer, signature) for key in SUPPORTED for signer, signature in signers]


def shape_cells() -> list[Cell]:
    fit = [Cell(key, key, shape=shape) for key in ("rsa2048", "p521") for shape in SHAPES if shape != "usual"]
    return fit + [Cell(shape=shape) for shape in UNFIT]


def limit_cells() -> list[Cell]:
    keys = [Cell(key) for key in ("rsa1024", "rsa2560", "rsa4096", "rsa-pss", "ed448", "secp256k1")]
    signatures = [Cell(signer="rsa2048", signature=signature) for signature in ("sha1", "sha224", "md5", "pss-long-salt")]
    signers = [Cell(signer="rsa1024"), Cell(signer="rsa-pss"), Cell(signer="ed448", signature="default")]
    return [*keys, Cell("dsa", keystore="keytool JKS"), *signatures, *signers]


def keystore_cells() -> list[Cell]:
    containers = [*(f"PEM {name}" for name in PEM), *(f"PKCS12 {name}" for name in PKCS12 if name not in QUICK), "inline plain", "inline pkcs8 SHA1-3DES"]
    by_openssl = [Cell(key, keystore=container) for key in ("rsa2048", "p256", "p521", "ed25519") for container in containers
                  if key != "ed25519" or "traditional" not in container]
    by_keytool = [Cell(key, keystore=f"keytool {kind}") for key in KEYTOOL_KEYS if key != "dsa" for kind in ("JKS", "PKCS12")]
    return by_openssl + by_keytool + [Cell(keystore=f"keytool {kind}") for kind in ("JCEKS", "JKS as PKCS12", "PKCS12 as default")]


def truststore_cells() -> list[Cell]:
    of_keytool = ("JKS", "JKS without password", "JKS as PKCS12", "JCEKS", "PKCS12", "PKCS12 as default")
    containers = ["inline", "PKCS12", *(f"keytool {kind}" for kind in of_keytool)]
    return [Cell(signer=signer, truststore=container) for signer in ("rsa2048", "p521") for container in containers]


class Broker:
    """`klamm serve` with a listener for each of these settings, which requires client certificates. No ports if it refuses them."""

    def __init__(self, folder: Path, listeners: dict[str, Settings]) -> None:
        flags = {"listeners": ",".join(f"{name}://127.0.0.1:0" for name in listeners), "ssl.client.auth": "required",
                 "listener.security.protocol.map": ",".join(f"{name}:SSL" for name in listeners),
                 **{f"listener.name.{name}.{key}": value for name, own in listeners.items() for key, value in own.items()}}
        self.log = Path(f"{folder}.log")
        with self.log.open("w") as log:
            self.process = subprocess.Popen([klamm(), "serve", "-d", str(folder), *(f"--set={key}={value}" for key, value in flags.items())],
                                            stdout=subprocess.PIPE, stderr=log, text=True)
        addresses = read_line(self.process, 120).partition("listener=")[2].split()[:1]
        self.ports = dict(zip(listeners, (int(it.rpartition(":")[2]) for it in addresses[0].split(",")), strict=True)) if addresses else {}

    def end(self) -> str:
        self.process.kill()
        self.process.wait()
        return self.log.read_text()


class Matrix:
    def __init__(self, world: World) -> None:
        classpath = build_java("TlsPeer")
        keytool = "--add-exports=java.base/sun.security.tools.keytool=ALL-UNNAMED"
        self.java = world.once("TlsPeer", lambda: Driver(["java", *SMALL_JVM, keytool, "-cp", classpath, "TlsPeer"]))
        self.shop = shop = Workshop(world.folder / "certificates", self.java)
        # The other side of each handshake, so that only one certificate is in question.
        self.peer_root = shop.root("rsa2048", "peers", "peers")
        certificate = shop.sign(shop.request(shop.key("rsa2048", "leaf"), "peer"), self.peer_root, "sha256", HOST)
        self.peer = shop.keystore("PEM plain", "rsa2048", certificate)
        self.trusts_peer = shop.truststore("PEM", [self.peer_root[0]])
        self.said = ""

    def chain(self, cell: Cell, variant: str) -> Path:
        shop, is_of_keytool = self.shop, cell.keystore.startswith("keytool")
        name, owner = {"untrusted": ("stranger", "stranger"), "forged": ("root", "stranger")}.get(variant, ("root", "root"))
        issuer = shop.root(cell.signer, name, owner, ROOTS.get(cell.shape, AUTHORITY))
        above = [issuer[0]]
        if "intermediate" in cell.shape:
            key = shop.key(cell.signer, "intermediate")
            issuer = shop.sign(shop.request(key, "intermediate"), issuer, cell.signature, AUTHORITY), key
            above.insert(0, issuer[0])
        request = (shop.generated(cell.key, cell.keystore.split()[1])[1] if is_of_keytool
                   else shop.request(shop.key(cell.key, "leaf"), "localhost"))
        more = {"expired": "-startdate 20010101000000Z -enddate 20020101000000Z", "misnamed": "-subj /CN=elsewhere"}.get(variant, "")
        extensions = (SHAPES | UNFIT)[cell.shape].replace("localhost", "elsewhere" if variant == "misnamed" else "localhost")
        return shop.file(shop.sign(request, issuer, cell.signature, extensions, more), *above)

    def java_connects(self, settings: Settings, port: int | None, version: str) -> bool:
        return port is not None and "refused" not in self.java.connect(settings=settings, port=port, version=version)

    def handshake(self, server: Settings, client: Settings, version: str, *, by_command: bool) -> bool:
        """Whether Kafka's TLS as a server completes a handshake with a command of klamm, or with itself."""
        port = self.java.listen(settings=server, version=version).get("port")
        if port is None:
            return False
        if by_command:
            properties = (f"-X{key}={value}" for key, value in {"security.protocol": "SSL", **client}.items())
            _, out, err = run_klamm("check", "-b", f"localhost:{port}", "--timeout", "60s", *properties)
            self.said += (out + err).decode()
        else:
            self.java_connects(client, port, version)
        return bool(self.java.finish()["handshake"])

    def check(self, cell: Cell) -> None:
        shop, self.said = self.shop, ""
        chains = {variant: self.chain(cell, variant) for variant in ("good", "expired", "untrusted", "forged", "misnamed")}
        root = shop.root(cell.signer, "root", "root", ROOTS.get(cell.shape, AUTHORITY))[0]
        # Where Kafka's side presents or trusts the certificate, it gets files that it reads.
        readable = cell.keystore if cell.keystore.startswith("keytool") else QUICK
        of_java = {variant: {**shop.keystore(readable, cell.key, chain), **self.trusts_peer} for variant, chain in chains.items()}
        java_verifier = {**self.peer, **shop.truststore("PEM", [root])}
        presenter = {**shop.keystore(cell.keystore, cell.key, chains["good"]), **self.trusts_peer}
        verifier = {**self.peer, **shop.truststore(cell.truststore, [self.peer_root[0], root])}
        broker = Broker(shop.file(), {"verifies": verifier, "presents": presenter})
        if not broker.ports:
            self.said += broker.end()
            broker = Broker(shop.file(), {"verifies": verifier})
        try:
            by_kafka, by_klamm = {}, {}
            # The format of the files has no bearing on the version.
            for version in VERSIONS if (cell.keystore, cell.truststore) == (QUICK, "PEM") or cell.refusal() else VERSIONS[:1]:
                by_kafka[version, "as a broker"] = self.handshake(presenter, verifier, version, by_command=False)
                by_kafka[version, "as a client"] = self.handshake(verifier, presenter, version, by_command=False)
                by_klamm[version, "as a broker"] = (self.java_connects(java_verifier, broker.ports.get("presents"), version),
                                                    self.handshake(of_java["good"], verifier, version, by_command=True))
                by_klamm[version, "as a client"] = (self.handshake(java_verifier, presenter, version, by_command=True),
                                                    self.java_connects(of_java["good"], broker.ports.get("verifies"), version))
            for variant, version in zip(list(chains)[1:], itertools.cycle(VERSIONS)):
                expect(f"a command accepts it {variant}", self.handshake(of_java[variant], verifier, version, by_command=True), False)
                # Java presents no certificate from an unknown authority, so that a command has to.
                if variant != "misnamed":
                    expect(f"a broker accepts it {variant}", self.command_connects(of_java[variant], broker.ports["verifies"]), False)
        finally:
            self.said += broker.end()
        self.compare(cell, by_kafka, by_klamm)

    def command_connects(self, settings: Settings, port: int) -> bool:
        properties = (f"-X{key}={value}" for key, value in {"security.protocol": "SSL", **settings}.items())
        return b"\nok      versions" in run_klamm("check", "-b", f"localhost:{port}", "--timeout", "60s", *properties)[1]

    def compare(self, cell: Cell, by_kafka: dict[tuple[str, str], bool], by_klamm: dict[tuple[str, str], tuple[bool, bool]]) -> None:
        if cell.shape in UNFIT:
            expect("Kafka accepts it", any(by_kafka.values()), False)
            expect("klamm accepts it", any(verified for _, verified in by_klamm.values()), False)
            return
        word = cell.refusal()
        if word:
            expect("Kafka accepts it", any(by_kafka.values()), word not in REFUSED_BY_KAFKA and not cell.may_exceed_kafka())
            expect("klamm accepts it in every role", all(map(all, by_klamm.values())), False)
            expect_in("the manual", word.lower(), (ROOT / "docs/reference/certificates.md").read_text().lower())
            if not any(word in line and "openssl " in line for line in self.said.splitlines()):
                raise Mismatch(f"no message has {word!r} and an openssl command: {self.said}")
            return
        for role, verdicts in by_klamm.items():
            if verdicts != (True, True):
                raise Mismatch(f"{role}: (presented, verified) by klamm {verdicts}, by Kafka {by_kafka[role]}\n{self.said}")
            expect(f"{role}: Kafka accepts it too, or the manual lists it", by_kafka[role] or cell.may_exceed_kafka(), True)

    def own_truststore(self, key: str, store_type: str) -> None:
        def both(kind: str) -> Settings:
            store = self.shop.generated(kind, store_type)[0]
            key_password = {} if store_type == "PKCS12" else {"ssl.key.password": KEY_PASSWORD}
            return {**store_settings("keystore", store, store_type), **store_settings("truststore", store, store_type), **key_password}

        own, other = both(key), both("p384")
        stranger = {**own, **{name: value for name, value in other.items() if "keystore" in name}}
        broker = Broker(self.shop.file(), {"own": own})
        try:
            expect("Kafka with itself", self.handshake(own, own, VERSIONS[0], by_command=False), True)
            expect("Kafka's client", self.java_connects(own, broker.ports.get("own"), VERSIONS[0]), True)
            expect("a command", self.handshake(own, own, VERSIONS[0], by_command=True), True)
            expect("another client of the same name", self.command_connects(stranger, broker.ports["own"]), False)
            expect("another broker of the same name", self.handshake(stranger, own, VERSIONS[0], by_command=True), False)
            expect("a command with a broker", self.command_connects(own, broker.ports["own"]), True)
        finally:
            broker.end()


def cases(world: World, book: Book) -> None:
    matrix = Matrix(world)
    for cells, count in [(signature_cells(), 3), (shape_cells(), 2), (limit_cells(), 2), (keystore_cells(), 4), (truststore_cells(), 1)]:
        for cell in world.some(cells, count):
            book.case(str(cell), matrix.check, cell)
    for key, store_type in world.some(list(itertools.product(("rsa2048", "p256"), ("JKS", "PKCS12"))), 1):
        book.case(f"a {store_type} keystore with a {key} key is its own truststore", matrix.own_truststore, key, store_type)
