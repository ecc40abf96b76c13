#!/usr/bin/env python3
"""Adds recorded runs to those that `make test` replays, each with the verdict that it really got.

It never replaces a recording. To record one again, first delete its file and its line in verdicts.txt.
Usage: add-recordings.py FILE.jsonl...
"""

import itertools
import json
import lzma
import re
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any

CHECKOUT = Path(__file__).resolve().parent.parent
FOLDER = CHECKOUT / "operator/plan/tests/recordings"
VERDICTS = FOLDER / "verdicts.txt"
SUFFIX = ".jsonl.xz"


@dataclass(frozen=True)
class Recording:
    label: str
    started_ms: int
    summary: str
    text: str


def summary(verdict: dict[str, Any]) -> str:
    """Has the format of `summary` in operator/plan/tests/experiment/replay.rs."""
    parts = [[verdict["phase"], *verdict.get("reasonCodes", [])]]
    parts += [[result[key] for key in ("outcome", "reason") if key in result] for result in verdict["expectations"]]
    return " | ".join(" ".join(words) for words in parts)


def without_own_folders(text: str) -> str:
    for folder, placeholder in ((CHECKOUT, "/checkout"), (Path.home(), "/home")):
        text = text.replace(f"{folder}/", f"{placeholder}/")
    return text


def read(path: Path) -> Recording:
    # The last line is incomplete if netsplit was killed while it recorded beyond the verdict.
    lines = without_own_folders(path.read_text(encoding="utf-8")).split("\n")[:-1]
    verdict = next((json.loads(line)["verdict"] for line in lines if line.startswith('{"verdict":')), None)
    if verdict is None:
        sys.exit(f"{path} has no verdict, so nothing was added: leave that file out")
    start = json.loads(lines[0])["start"]
    # A scenario keeps its name when it moves to the other tier.
    label = re.sub(r"\W+", "-", start["label"].replace("extended::", "") or start["experiment"]["name"])
    return Recording(label, start["now_ms"], summary(verdict), "".join(f"{line}\n" for line in lines))


def add(recording: Recording) -> None:
    names = (f"{recording.label}-{number}" for number in itertools.count(1))
    name = next(name for name in names if not (FOLDER / f"{name}{SUFFIX}").exists())
    (FOLDER / f"{name}{SUFFIX}").write_bytes(lzma.compress(recording.text.encode()))
    line = f"{name}: {recording.summary}\n"
    lines = VERDICTS.read_text(encoding="utf-8").splitlines(keepends=True)
    VERDICTS.write_text("".join(sorted([*lines, line])), encoding="utf-8")
    print(line, end="", flush=True)


def main() -> None:
    paths = [Path(argument) for argument in sys.argv[1:]]
    if not paths or not all(path.is_file() for path in paths):
        sys.exit("usage: add-recordings.py FILE.jsonl...")
    for recording in sorted(map(read, paths), key=lambda recording: recording.started_ms):
        add(recording)


if __name__ == "__main__":
    main()
