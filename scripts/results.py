#!/usr/bin/env python3
"""Prints the summary of a JUnit report: the slowest tests, skipped and failed tests, and the counts.

A scenario notes on standard error that it was skipped (testkit's `skipped`). The exit code is 1 if all were skipped.
Usage: results.py JUNIT.xml
"""

import sys
from dataclasses import dataclass
from xml.etree import ElementTree

SKIPPED = "SKIPPED: "
# The most tests that a list names.
LISTED = 40
# A log that is cut to its end still says why the first tests have failed.
EXPLAINED = 4
MESSAGE_LINES = 6


@dataclass(frozen=True)
class Test:
    name: str
    seconds: float
    has_failed: bool
    # The beginning of its first panic.
    message: list[str]
    # Why it did not run.
    skipped: str | None


def read(case: ElementTree.Element) -> Test:
    has_failed = case.find("failure") is not None or case.find("error") is not None
    lines = case.findtext("system-err", "").splitlines()
    reasons = [line.removeprefix(SKIPPED) for line in lines if line.startswith(SKIPPED)]
    if case.find("skipped") is not None:
        reasons.append("ignored")
    return Test(
        name=f"{case.get('classname')} {case.get('name')}",
        seconds=float(case.get("time", 0)),
        has_failed=has_failed,
        message=case.findtext("system-err", "").partition("panicked at ")[2].splitlines()[:MESSAGE_LINES],
        skipped=reasons[0] if reasons and not has_failed else None,
    )


def section(title: str, lines: list[str]) -> None:
    print(f"\n=== {title} ===")
    for line in lines[:LISTED]:
        print(line)
    if len(lines) > LISTED:
        print(f"and {len(lines) - LISTED} more")


def main() -> None:
    tests = [read(case) for case in ElementTree.parse(sys.argv[1]).getroot().iter("testcase")]
    ran = [test for test in tests if test.skipped is None]
    slowest = sorted(ran, key=lambda test: -test.seconds)[:10]
    section("the ten slowest tests", [f"{test.seconds:6.1f} s  {test.name}" for test in slowest])
    skipped = [f"{test.name}: {test.skipped}" for test in tests if test.skipped is not None]
    section(f"skipped: {len(skipped)}", skipped)
    failed = [test for test in ran if test.has_failed]
    for test in failed[:EXPLAINED]:
        section(f"failed: {test.name}", test.message)
    print(f"\n{len(ran) - len(failed)} passed, {len(failed)} failed, {len(skipped)} skipped")
    if not ran:
        sys.exit("no test has run, so nothing is proven")


if __name__ == "__main__":
    main()
