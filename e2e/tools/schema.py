"""Checks the JSON Schema against the examples that `netsplit examples --all` wrote into the folder given."""

import copy
import json
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from jsonschema import Draft7Validator
from ruamel.yaml import YAML

COMMENT = re.compile(r"^# yaml-language-server: \$schema=(\S+)$", re.MULTILINE)
EVERY_FAULT = Path(__file__).parents[2] / "operator/cli/tests/output/every-fault.yaml"
# What the reader takes, and no example shows.
RIGHT = [
    ("quickstart", "latency: 20ms", "latency: 1,5 Seconds"),
    ("quickstart", "latency: 20ms", "latency: 500\u00b5s"),
    ("quickstart", "latency: 20ms", "latency: 0"),
    ("quickstart", "latency: 20ms", "matrix: regions.csv"),
    ("quickstart", "topology: mesh", "faults: off"),
    ("quickstart", "role: full", "role: full\n      region: 1"),
    ("quickstart", "topology: mesh", "retention:"),
    ("split-brain", "agreement: {}", "agreement"),
]
WRONG = [
    ("quickstart", "latency: 20ms", "latency: 20"),
    ("quickstart", "latency: 20ms", "latency: 20mss"),
    ("quickstart", "role: full", "role: fool"),
    ("quickstart", "topology: mesh", "topology: mash"),
    ("quickstart", "count: 4", "count: four"),
    ("quickstart", "kind: Testnet", "kind: Experiment"),
    ("split-brain", "agreement: {}", "agreements"),
    ("split-brain", "partition:", "kill: [full]\n      partition:"),
]


def load(text: str) -> Any:
    """Reads YAML 1.2, as editors do."""
    return YAML(typ="safe", pure=True).load(text)


def misspelled(value: Any) -> Iterator[tuple[str, Any]]:
    """Each field's name, with a copy of the value that also has a misspelling of that field."""
    children: list[tuple[Any, Any]] = []
    if isinstance(value, dict):
        children = list(value.items())
        for name, field in children:
            yield name, {**value, f"{name}x": field}
    elif isinstance(value, list):
        children = list(enumerate(value))
    for key, child in children:
        # Each Chain declares its own parameters, and the keys of a patch are those of the node's file.
        if key in ("parameters", "set", "add"):
            continue
        for name, wrong in misspelled(child):
            changed = copy.copy(value)
            changed[key] = wrong
            yield name, changed


def main(folder: Path) -> None:
    schema = json.loads((folder / "netsplit.schema.json").read_text())
    Draft7Validator.check_schema(schema)
    validator = Draft7Validator(schema)
    documents = [text for file in sorted(folder.glob("*.yaml")) for text in file.read_text().split("\n---\n")]
    assert len(documents) > 30, f"only {len(documents)} documents"
    for text in documents:
        assert COMMENT.findall(text) == ["netsplit.schema.json"], f"no editor finds the schema of\n{text}"
    typos = 0
    for text in documents + EVERY_FAULT.read_text().split("\n---\n"):
        document = load(text)
        validator.validate(document)
        for name, wrong in misspelled(document):
            assert not validator.is_valid(wrong), f"`{name}x` is taken in\n{text}"
            typos += 1
    for edits, is_valid in ((RIGHT, True), (WRONG, False)):
        for example, old, new in edits:
            text = (folder / f"{example}.yaml").read_text()
            assert old in text, f"{example} has no `{old}`"
            assert validator.is_valid(load(text.replace(old, new))) == is_valid, f"`{new}` is misjudged"
    print(f"{len(documents)} documents are taken, {typos} typos refused")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
