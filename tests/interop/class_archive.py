"""Writes the class data sharing archive from which `peers/kafka` starts its JVMs: class_archive.py FILE

A broker and some tools run once and list the classes that they load. The JVMs of tests, which may be killed at any time, only
read the archive."""

import contextlib
import os
import re
import signal
import subprocess
import sys
from pathlib import Path

from harness import KAFKA, World


def loaded_classes(world: World) -> list[str]:
    os.environ["JDK_JAVA_OPTIONS"] = f'"-XX:DumpLoadedClassList={world.folder}/%p.classes"'
    broker = world.broker("kafka", args=["--set", "offsets.topic.num.partitions=1"])
    to = ["--bootstrap-server", broker.bootstrap, "--topic", "t"]
    world.tools().out("topics", *to, "--create")
    world.tools().out("console-producer", *to, given="record\n")
    world.tools().out("console-consumer", *to, "--from-beginning", "--max-messages", 1)
    broker.stop()
    del os.environ["JDK_JAVA_OPTIONS"]
    # A list's last line may be unfinished. Newer JDKs number the classes of each list, and add those of other class loaders.
    lines = (line for file in world.folder.glob("*.classes") for line in file.read_text().split("\n")[:-1])
    return list(dict.fromkeys(re.sub(r" id: \d+$", "", line) for line in lines if " source: " not in line))


def write(world: World, archive: Path) -> None:
    names, unfinished = world.folder / "names", archive.with_suffix(".unfinished")
    names.write_text("".join(f"{line}\n" for line in loaded_classes(world)))
    jars = subprocess.check_output([KAFKA, "classpath"], text=True).strip()
    subprocess.run(["java", "-Xshare:dump", f"-XX:SharedClassListFile={names}", f"-XX:SharedArchiveFile={unfinished}", "-cp", jars],
                   check=True, cwd=world.folder)
    # A truncated archive can crash a JVM.
    with open(unfinished, "rb") as file:
        os.fsync(file)
    unfinished.rename(archive)


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    with contextlib.closing(World("kafka")) as world:
        write(world, Path(sys.argv[1]).absolute())


if __name__ == "__main__":
    main()
