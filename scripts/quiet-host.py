#!/usr/bin/env python3
"""Waits until other machines leave this one its CPUs, then runs a command, if one is given.

netsplit calls a missed limit Invalid while more than 20 % of the CPU time is stolen, and on a shared host that can
last for minutes. A scenario that needs such a verdict, or links that are right to a millisecond, cannot be proven then.

All waits of one nextest run share one allowance. After that the scenarios run on the machine as it is, and may fail.
"""

import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

ALLOWANCE_SECONDS = 900
# Half of what netsplit calls an overload.
QUIET_STEAL = 0.1
LOOK_SECONDS = 0.5
PAUSE_SECONDS = 2
# After a busy look, so many in a row must be quiet.
QUIET_LOOKS = 3
STEAL_COLUMN = 7


def ticks() -> list[int]:
    columns = Path("/proc/stat").read_text().split(maxsplit=STEAL_COLUMN + 2)
    return [int(column) for column in columns[1 : STEAL_COLUMN + 2]]


def steal() -> float:
    """Only a CPU that wants to run is stolen from, so all are kept busy for the look."""
    spin = ["timeout", str(LOOK_SECONDS), "nice", "sh", "-c", "while :; do :; done"]
    before = ticks()
    for spinner in [subprocess.Popen(spin) for _ in os.sched_getaffinity(0)]:
        spinner.wait()
    spent = [now - then for now, then in zip(ticks(), before, strict=True)]
    return spent[STEAL_COLUMN] / max(sum(spent), 1)


def wait() -> None:
    stolen = steal()
    if stolen <= QUIET_STEAL:
        return
    run = os.environ.get("NEXTEST_RUN_ID", str(os.getppid()))
    ledger = Path(tempfile.gettempdir()) / f"netsplit-waited-{run}"
    used = float(ledger.read_text()) if ledger.exists() else 0
    began = time.monotonic()
    quiet = 0
    while quiet < QUIET_LOOKS and used + time.monotonic() - began < ALLOWANCE_SECONDS:
        time.sleep(PAUSE_SECONDS)
        quiet = quiet + 1 if steal() <= QUIET_STEAL else 0
    waited = time.monotonic() - began
    ledger.write_text(str(used + waited))
    result = "it is quiet now" if quiet == QUIET_LOOKS else "the time for waiting is used up"
    print(f"{stolen:.0%} of the CPU time was stolen: waited {waited:.0f} s, {result}", file=sys.stderr, flush=True)


if __name__ == "__main__":
    wait()
    if sys.argv[1:]:
        os.execvp(sys.argv[1], sys.argv[1:])
