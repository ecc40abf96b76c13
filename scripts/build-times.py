#!/usr/bin/env python3
"""Sets the times of source files, so that clones can share a build folder and cargo compiles exactly what differs.

cargo compares times. A clone that is newer than the last build would be compiled again in full, and one that is older
would not be compiled at all, whatever it contains. After a build, `save` notes the time and the git object of each
file and folder. `restore` gives each unchanged one its noted time, and all others the current time.
Usage: build-times.py save|restore BUILD_FOLDER
"""

import json
import os
import subprocess
import sys


def git(*arguments):
    return subprocess.run(["git", *arguments], check=True, capture_output=True, text=True).stdout


def objects():
    """{path: its object} of all files and folders that are committed."""
    lines = git("ls-tree", "-r", "-t", "-z", "HEAD").split("\0")
    return {path: entry.split()[2] for entry, _, path in (line.partition("\t") for line in lines if line)}


def with_their_path():
    """Sources that compile their folder's path in, so that each clone has to compile them again."""
    command = ["git", "grep", "-lE", "CARGO_MANIFEST_DIR|insta::", "--", "*.rs"]
    found = subprocess.run(command, check=False, capture_output=True, text=True)
    # 1 means that nothing matches.
    if found.returncode != 1:
        found.check_returncode()
    return set(found.stdout.splitlines())


def last_built(folder):
    """When cargo last built there. A later build than the noted one was of other files.

    All files count, because the layout of the folder changes between releases of cargo.
    """
    built = (os.path.join(parent, name) for parent, _, names in os.walk(os.path.join(folder, "debug")) for name in names)
    return max((os.lstat(path).st_mtime_ns for path in built), default=0)


def is_clean() -> bool:
    return not git("status", "--porcelain")


def save(note: str, folder: str) -> None:
    if is_clean():
        times = {path: [found, os.stat(path).st_mtime_ns] for path, found in objects().items()}
        with open(note, "w", encoding="utf-8") as file:
            json.dump({"built": last_built(folder), "clone": os.getcwd(), "times": times}, file)


def take_unchanged(note: str, folder: str) -> dict[str, int]:
    """The noted times of the files and folders from which the build folder is known to have been built."""
    if not os.path.exists(note):
        return {}
    with open(note, encoding="utf-8") as file:
        noted = json.load(file)
    # An interrupted build leaves results of other files, so the note is used once.
    os.remove(note)
    if noted["built"] != last_built(folder) or not is_clean():
        return {}
    moved = set() if noted.get("clone") == os.getcwd() else with_their_path()
    now = objects()
    return {path: time for path, (was, time) in noted["times"].items() if now.get(path) == was and path not in moved}


def restore(note: str, folder: str) -> None:
    unchanged = take_unchanged(note, folder)
    for path in {*objects(), *git("ls-files", "--cached", "--others", "--exclude-standard", "-z").split("\0")}:
        if path in unchanged:
            os.utime(path, ns=(unchanged[path], unchanged[path]))
        elif os.path.exists(path):
            os.utime(path)


def main() -> None:
    verb, folder = sys.argv[1:]
    {"save": save, "restore": restore}[verb](os.path.join(folder, "times-of-sources.json"), folder)


if __name__ == "__main__":
    main()
