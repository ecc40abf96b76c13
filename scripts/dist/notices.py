#!/usr/bin/env python3
"""Prints the notices of everything in netsplit's programs that others have written.

It takes the licence files of each crate from cargo's copy of it, and prints each text once. It fails for a crate that has
no such file and no licence whose text is known here.
"""

import argparse
import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
PROGRAMS = {"netsplit", "netsplit-node", "netsplit-node-shim"}
NOTICE = re.compile(r"(un)?licen[sc]e|copying|copyright|notice", re.IGNORECASE)
APACHE = ROOT / "LICENSE"

# Crates that carry the sources of a C library: the files of what is compiled, without those of its tools and tests.
# RocksDB is offered under Apache-2.0 or GPL-2.0; netsplit takes the former.
CHOSEN = {
    "librocksdb-sys": ["rocksdb/LICENSE.Apache", "rocksdb/LICENSE.leveldb", "snappy/COPYING"],
    "lz4-sys": ["LICENSE", "liblz4/lib/LICENSE"],
    "libz-sys": ["LICENSE-MIT", "src/zlib/LICENSE"],
}

HEAD = """\
netsplit is under the Apache License 2.0 (the file LICENSE). Its programs contain the work of others, under the terms
below. The source of each crate is at https://crates.io/crates/NAME/VERSION.
"""


@dataclass(frozen=True)
class Notice:
    """A text, and the work that it belongs to."""

    work: str
    text: str


def run(*command: str | Path) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, cwd=ROOT).stdout


def read(file: Path) -> str:
    return file.read_text(encoding="utf-8", errors="replace").strip("\n")


def linked_crates() -> list[dict[str, Any]]:
    """The crates of others that the programs may link: no macro, and nothing that only builds or tests them."""
    host = run("rustc", "--print", "host-tuple").strip()
    cargo = os.environ.get("CARGO", "cargo")
    metadata = json.loads(run(cargo, "metadata", "--quiet", "--locked", "--format-version=1", "--filter-platform", host))
    packages = {package["id"]: package for package in metadata["packages"]}
    dependencies = {node["id"]: node["deps"] for node in metadata["resolve"]["nodes"]}
    waiting = [key for key, package in packages.items() if package["name"] in PROGRAMS]
    found = set()
    while waiting:
        key = waiting.pop()
        if key in found or any("proc-macro" in target["kind"] for target in packages[key]["targets"]):
            continue
        found.add(key)
        waiting += [edge["pkg"] for edge in dependencies[key] if any(use["kind"] is None for use in edge["dep_kinds"])]
    return [packages[key] for key in sorted(found) if packages[key]["source"]]


def licence_files(crate: dict[str, Any]) -> list[Path]:
    folder = Path(crate["manifest_path"]).parent
    if crate["name"] in CHOSEN:
        return [folder / name for name in CHOSEN[crate["name"]]]
    files = []
    for parent, _, names in os.walk(folder):
        is_collection = Path(parent).name.lower() in ("licenses", ".licenses")
        files += [Path(parent, name) for name in names if is_collection or NOTICE.match(name)]
    # Where a crate offers the GPL, netsplit takes its other licence (deny.toml).
    return sorted(file for file in files if file.suffix not in (".rs", ".yml", ".yaml") and "GPL" not in file.name)


def of_crate(crate: dict[str, Any]) -> Iterator[Notice]:
    work = f"{crate['name']} {crate['version']} ({crate['license']})"
    files = licence_files(crate)
    if files:
        yield from (Notice(work, read(file)) for file in files)
        return
    # Some crates are published without the file that their repository has.
    choices = re.split(r" OR |/", crate["license"] or "")
    if "Apache-2.0" in choices:
        yield Notice(work, read(APACHE))
    elif "MIT" in choices:
        authors = ", ".join(crate["authors"]) or f"the authors of {crate['name']}"
        yield Notice(f"{work}, copyright (c) {authors}, {crate['repository']}", read(HERE / "licenses/MIT"))
    else:
        sys.exit(f"{work} has no licence file: add its text to {HERE / 'licenses'}, and name it in {__file__}")


def of_others() -> Iterator[Notice]:
    """What cargo does not list."""
    yield Notice("The standard library of Rust (MIT OR Apache-2.0)", read(APACHE))
    yield Notice("RocksDB, copyright (c) Meta Platforms, Inc. and affiliates (Apache-2.0)", read(APACHE))
    yield Notice("xxHash, in RocksDB", read(HERE / "licenses/xxhash"))
    for name in ("bzip2", "zlib", "zstd"):
        yield Notice(f"{name}, in librocksdb.so", read(HERE / "licenses" / name))
    packs = ROOT / "operator/spec/wan"
    yield Notice("Measured wide-area networks: their sources, and what was changed", read(packs / "README.md"))
    yield Notice("The wide-area packs that are under Apache-2.0", read(APACHE))
    for file in sorted(packs.glob("*.LICENSE")):
        yield Notice(f"The wide-area pack {file.stem}", read(file))


def of_system() -> Iterator[Notice]:
    """The C and C++ libraries of this machine, which images contain and the node shim links."""
    for package in ("libc6", "libgcc-s1", "libstdc++6"):
        file = Path("/usr/share/doc", package, "copyright")
        if not file.exists():
            print(f"warning: {file} is missing: add the notice of {package} before you pass images on", file=sys.stderr)
            continue
        source = run("dpkg-query", "--show", "--showformat=${source:Package} ${source:Version}\n", package).splitlines()[0]
        yield Notice(f"{package}, unchanged, from the distribution's source package {source}", read(file))
    # Those files refer to these.
    for name in ("LGPL-2.1", "GPL-3"):
        file = Path("/usr/share/common-licenses", name)
        if file.exists():
            yield Notice(f"{name}, for the system's libraries", read(file))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--system", action="store_true", help="add the system's libraries, for an image")
    options = parser.parse_args()
    notices = [*of_others(), *(notice for crate in linked_crates() for notice in of_crate(crate))]
    if options.system:
        notices += of_system()
    # Texts that differ only in their white space are one.
    alike: dict[str, list[Notice]] = {}
    for notice in notices:
        alike.setdefault(" ".join(notice.text.split()), []).append(notice)
    parts = [HEAD]
    for group in alike.values():
        works = dict.fromkeys(notice.work for notice in group)
        parts += ["=" * 100, *works, "-" * 100, group[0].text, ""]
    sys.stdout.buffer.write("\n".join(parts).encode())


if __name__ == "__main__":
    main()
