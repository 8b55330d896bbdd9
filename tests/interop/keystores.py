"""Keys, certificates, keystores and truststores as OpenSSL and keytool make them, with the ssl.* settings that name them."""

import functools
import itertools
import shutil
import subprocess
from pathlib import Path
from typing import Any

from harness import Driver, Mismatch

Settings = dict[str, str]
PASSWORD = "sesame"
KEY_PASSWORD = "open-key"
LEGACY = "-provider legacy -provider default"

KEYS = {
    **{f"rsa{bits}": f"-algorithm RSA -pkeyopt rsa_keygen_bits:{bits}" for bits in (1024, 2048, 2560, 4096)},
    **{f"p{bits}": f"-algorithm EC -pkeyopt ec_paramgen_curve:P-{bits}" for bits in (256, 384, 521)},
    "secp256k1": "-algorithm EC -pkeyopt ec_paramgen_curve:secp256k1",
    "rsa-pss": "-algorithm RSA-PSS",
    "ed25519": "-algorithm ED25519",
    "ed448": "-algorithm ED448",
}
KEYTOOL_KEYS = {"rsa2048": "RSA -keysize 2048", "ed25519": "Ed25519", "dsa": "DSA -keysize 2048",
                **{f"p{bits}": f"EC -groupname secp{bits}r1" for bits in (256, 384, 521)}}
PADDINGS = {"pss": "-md sha256 -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest",
            "pss-long-salt": "-md sha256 -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:max"}
AUTHORITY = "basicConstraints=critical,CA:TRUE"

# How OpenSSL writes the key of a PEM keystore, and a PKCS12 keystore.
PEM = {
    "plain": "pkcs8 -topk8 -nocrypt",
    **{f"pkcs8 {cipher}": f"pkcs8 -topk8 -v2 {cipher}" for cipher in ("aes128", "aes256", "des3", "camellia256")},
    **{f"pkcs8 {scheme}": f"pkcs8 -topk8 {LEGACY} -v1 PBE-{scheme}"
       for scheme in ("SHA1-3DES", "SHA1-2DES", "SHA1-RC2-40", "SHA1-RC2-128", "SHA1-RC4-128", "MD5-DES")},
    "traditional": "pkey -traditional",
    **{f"traditional {cipher}": f"pkey -traditional -{cipher}" for cipher in ("des3", "aes128", "aes256")},
}
PKCS12 = {
    "default": "",
    "one iteration": "-noiter -nomaciter",
    "legacy": "-legacy",
    "3DES": "-keypbe PBE-SHA1-3DES -certpbe PBE-SHA1-3DES -macalg sha1",
    "des3": "-keypbe des-ede3-cbc -certpbe des-ede3-cbc",
    "open certificates": "-certpbe NONE -macalg sha512",
    "RC4": "-legacy -keypbe PBE-SHA1-RC4-128",
}


class Workshop:
    """Makes files in a folder. `java` runs keytool."""

    def __init__(self, folder: Path, java: Driver) -> None:
        folder.mkdir()
        self.folder, self.java, self.numbers = folder, java, itertools.count()
        (folder / "index").touch()
        (folder / "ca.cnf").write_text("[ca]\ndefault_ca=own\n[own]\ndatabase=index\nnew_certs_dir=.\nserial=serial\n"
                                       "unique_subject=no\ndefault_md=default\npolicy=names\n[names]\ncommonName=supplied\n")
        self.key = functools.cache(self.make_key)
        self.root = functools.cache(self.make_root)
        self.generated = functools.cache(self.generate)

    def file(self, *parts: str | Path) -> Path:
        """A new file with these texts and files in it."""
        path = self.folder / f"f{next(self.numbers)}"
        if parts:
            path.write_text("".join(part.read_text() if isinstance(part, Path) else part for part in parts))
        return path

    def openssl(self, words: str) -> Path:
        out = self.file()
        done = subprocess.run(["openssl", *words.split(), "-out", out], capture_output=True, text=True, cwd=self.folder)
        if done.returncode != 0:
            raise Mismatch(f"openssl {words}: {done.stderr}")
        return out

    def keytool(self, words: str) -> None:
        # With -v, keytool throws instead of ending the JVM.
        answer = self.java.keytool(args=[*words.split(), "-v", "-noprompt"])
        if "refused" in answer:
            raise Mismatch(f"keytool {words}: {answer['refused']}")

    def make_key(self, kind: str, _owner: str) -> Path:
        return self.openssl(f"genpkey {KEYS[kind]}")

    def make_root(self, kind: str, name: str, owner: str, extensions: str = AUTHORITY) -> tuple[Path, Path]:
        """A self-signed authority and its key."""
        key = self.key(kind, owner)
        with_extensions = f"-extfile {self.file(extensions)}" if extensions else ""
        return self.openssl(f"x509 -req -in {self.request(key, name)} -key {key} -days 30 {with_extensions}"), key

    def request(self, key: Path, name: str) -> Path:
        return self.openssl(f"req -new -key {key} -subj /CN={name}")

    def sign(self, request: Path, issuer: tuple[Path, Path], signature: str, extensions: str, more: str = "") -> Path:
        """Without extensions, the certificate is of version 1."""
        options = PADDINGS.get(signature, f"-md {signature}") + (f" -extfile {self.file(extensions)}" if extensions else "")
        return self.openssl(f"ca -batch -notext -rand_serial -config ca.cnf -in {request} -cert {issuer[0]} -keyfile {issuer[1]} "
                            f"-days 30 {options} {more}")

    def generate(self, kind: str, store_type: str) -> tuple[Path, Path]:
        """A keystore with a key of keytool's own and its self-signed certificate, and a request for it."""
        store, request = self.file(), self.file()
        entry = keytool_entry(store, store_type)
        self.keytool(f"-genkeypair {entry} -keyalg {KEYTOOL_KEYS[kind]} -dname CN=localhost")
        self.keytool(f"-certreq {entry} -file {request}")
        return store, request

    def keystore(self, container: str, kind: str, chain: Path) -> Settings:
        form, _, variant = container.partition(" ")
        if form == "keytool":
            store_type, _, declared = variant.partition(" as ")
            store = Path(shutil.copy(self.generated(kind, store_type)[0], self.file()))
            self.keytool(f"-importcert {keytool_entry(store, store_type)} -file {chain}")
            settings = store_settings("keystore", store, declared or store_type)
            return settings if store_type == "PKCS12" else {**settings, "ssl.key.password": KEY_PASSWORD}
        key = self.key(kind, "leaf")
        if form == "PKCS12":
            store = self.openssl(f"pkcs12 -export -inkey {key} -in {chain} -passout pass:{PASSWORD} {PKCS12[variant]}")
            return store_settings("keystore", store, form)
        written = self.openssl(f"{PEM[variant]} -in {key}" + (f" -passout pass:{KEY_PASSWORD}" if " " in variant else ""))
        password = {"ssl.key.password": KEY_PASSWORD} if " " in variant else {}
        if form == "inline":
            return {"ssl.keystore.type": "PEM", "ssl.keystore.key": written.read_text(),
                    "ssl.keystore.certificate.chain": chain.read_text(), **password}
        return {"ssl.keystore.type": "PEM", "ssl.keystore.location": str(self.file(written, chain)), **password}

    def truststore(self, container: str, certificates: list[Path]) -> Settings:
        form, _, variant = container.partition(" ")
        joined = self.file(*certificates)
        if form == "PEM":
            return {"ssl.truststore.type": "PEM", "ssl.truststore.location": str(joined)}
        if form == "inline":
            return {"ssl.truststore.type": "PEM", "ssl.truststore.certificates": joined.read_text()}
        if form == "PKCS12":
            return store_settings("truststore", self.openssl(f"pkcs12 -export -nokeys -in {joined} -passout pass:{PASSWORD}"), form)
        store, (store_type, _, declared) = self.file(), variant.removesuffix(" without password").partition(" as ")
        for number, certificate in enumerate(certificates):
            self.keytool(f"-importcert -keystore {store} -storetype {store_type} -storepass {PASSWORD} -alias {number} -file {certificate}")
        settings = store_settings("truststore", store, declared or store_type)
        if variant.endswith("without password"):
            del settings["ssl.truststore.password"]
        return settings


def keytool_entry(store: Path, store_type: str) -> str:
    """A PKCS12 keystore of keytool has one password for everything."""
    key_password = PASSWORD if store_type == "PKCS12" else KEY_PASSWORD
    return f"-keystore {store} -storetype {store_type} -storepass {PASSWORD} -keypass {key_password} -alias own"


def store_settings(role: str, store: Any, store_type: str) -> Settings:
    declared = {} if store_type == "default" else {f"ssl.{role}.type": store_type}
    return {f"ssl.{role}.location": str(store), f"ssl.{role}.password": PASSWORD, **declared}
