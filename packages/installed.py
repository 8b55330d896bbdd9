"""The files that klamm installs below a prefix such as /usr or /usr/local: the tarball and the Debian package have the same."""

import subprocess

from parts import HERE, ROOT, Binary

# Each shell looks for completions of its own here.
COMPLETIONS = {
    "klamm.bash": "share/bash-completion/completions/klamm",
    "_klamm": "share/zsh/site-functions/_klamm",
    "klamm.fish": "share/fish/vendor_completions.d/klamm.fish",
}


def files(binary: Binary) -> dict[str, bytes]:
    """Path below the prefix, and content."""
    found = {"bin/klamm": binary.content}
    for page in sorted(ROOT.glob("man/man*/*")):
        found[f"share/{page.relative_to(ROOT)}"] = page.read_bytes()
    for name, place in COMPLETIONS.items():
        found[place] = (ROOT / "completions" / name).read_bytes()
    found["share/klamm/alerts.yml"] = (HERE / "prometheus" / "alerts.yml").read_bytes()
    return found


def licences() -> bytes:
    """Those of what is linked into the binary."""
    return subprocess.run([HERE / "licences"], stdout=subprocess.PIPE, check=True).stdout


def units() -> dict[str, str]:
    """systemd's unit files by their names, for /usr."""
    names = ("klamm.service", "klamm-backup.service", "klamm-backup.timer", "klamm-ship@.service")
    return {name: (HERE / "system" / name).read_text() for name in names}
