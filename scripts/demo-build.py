#!/usr/bin/env python3
"""Builds netsplit and netsplit-node exactly as the tests build them, and shows how far the build is.

With --check, it runs after the tests' build, and fails if that build has left anything to compile.
Usage: demo-build.py [--check]
"""

import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass

CARGO = os.environ.get("CARGO", "cargo")
PROGRAMS = ["netsplit", "netsplit-node"]
# The tests can reuse a crate only if it has the same features. Cargo takes the features from all selected packages, and
# includes their dev-dependencies only if a test or an example is selected. That is the only purpose of the example.
TARGETS = ["--workspace", "--example=crds", *(f"--bin={program}" for program in PROGRAMS)]
# A log gets one line in this many seconds. On a terminal, each line replaces the previous one.
LOG_INTERVAL = 20


@dataclass(frozen=True)
class Crate:
    name: str
    version: str

    def is_ours(self) -> bool:
        return self.name.startswith("netsplit")


def needed_crates() -> set[Crate]:
    """Returns the crates of the programs. This also downloads them."""
    tree = [CARGO, "tree", "--locked", "--edges=normal,build", "--prefix=none", *(f"--package={program}" for program in PROGRAMS)]
    lines = subprocess.run(tree, check=True, stdout=subprocess.PIPE, text=True).stdout.splitlines()
    return {Crate(name, version.removeprefix("v")) for name, version, *_ in (line.split() for line in lines if line)}


def crate_of(package_id: str) -> Crate:
    """Parses `URL#NAME@VERSION`, in which the name is left out if the URL ends with it."""
    url, _, fragment = package_id.rpartition("#")
    name, _, version = fragment.rpartition("@")
    return Crate(name or url.rpartition("/")[2], version)


def build() -> Iterator[tuple[Crate, bool]]:
    """Yields each crate when it is ready, and whether it had to be compiled."""
    command = [CARGO, "build", "--locked", "--quiet", "--message-format=json-render-diagnostics", *TARGETS]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as cargo:
        for line in cargo.stdout or ():
            message = json.loads(line)
            if message["reason"] == "compiler-artifact" and message["target"]["kind"] != ["custom-build"]:
                yield crate_of(message["package_id"]), not message["fresh"]
    if cargo.returncode != 0:
        raise subprocess.CalledProcessError(cargo.returncode, command)


def describe(seconds: int, needed: set[Crate], ready: set[Crate]) -> str:
    def share(is_ours: bool) -> str:
        crates = {crate for crate in needed if crate.is_ours() == is_ours}
        return f"{len(crates & ready)} of {len(crates)}"

    return f"{seconds // 60:3} min {seconds % 60:02} s   dependencies: {share(False)}   netsplit's crates: {share(True)}"


def build_with_progress() -> None:
    began = time.monotonic()
    needed, ready, shown = needed_crates(), set[Crate](), 0
    print("building netsplit; its own crates are few, but take almost half of the time", flush=True)
    is_terminal = sys.stdout.isatty()
    for crate, _ in build():
        ready.add(crate)
        seconds = int(time.monotonic() - began)
        if is_terminal or seconds - shown >= LOG_INTERVAL:
            print(describe(seconds, needed, ready), end="\r" if is_terminal else "\n", flush=True)
            shown = seconds
    print(describe(int(time.monotonic() - began), needed, ready))


def check() -> None:
    compiled = sorted({crate.name for crate, was_compiled in build() if was_compiled})
    if compiled:
        sys.exit(f"`make demo` no longer shares the tests' build of {', '.join(compiled)}: see TARGETS in {sys.argv[0]}")


def main() -> None:
    try:
        match sys.argv[1:]:
            case []:
                build_with_progress()
            case ["--check"]:
                check()
            case _:
                sys.exit("usage: demo-build.py [--check]")
    except subprocess.CalledProcessError as error:
        # Cargo has printed the reason.
        sys.exit(error.returncode)
    except KeyboardInterrupt:
        sys.exit(130)


if __name__ == "__main__":
    main()
