#!/usr/bin/env python3
"""Takes the builder's cache out of the library path of a copy of netsplit-node.

node/store/build.rs gives the program two folders in which to look for RocksDB: one beside it, and the cache, so that it
also runs where it was built. The text is shortened in place, as CMake does when it installs; nothing else moves.
Usage: relocate.py PROGRAM
"""

import re
import sys
from pathlib import Path

BESIDE = b"$ORIGIN/../lib/netsplit"


def main() -> None:
    program = Path(sys.argv[1])
    both = re.compile(re.escape(BESIDE) + rb":[^\0]*")
    program.write_bytes(both.sub(lambda found: BESIDE.ljust(len(found[0]), b"\0"), program.read_bytes(), count=1))


if __name__ == "__main__":
    main()
