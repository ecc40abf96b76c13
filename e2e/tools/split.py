"""Watches a run of four validators in a hidden tab, and splits them: split.py URL TOKEN FILE

The run lasts until FILE exists.
"""

import sys
from pathlib import Path

from browser import chromium
from playwright.sync_api import Page, expect

URL, TOKEN, FILE = sys.argv[1:]

# Records the dashed lines of each drawing. A drawing begins with `scale`.
RECORDER = """
const pen = CanvasRenderingContext2D.prototype;
const { scale, stroke } = pen;
pen.scale = function (...all) { window.cut = 0; scale.apply(this, all); };
pen.stroke = function () { window.cut += this.getLineDash().join() === "7,7"; stroke.call(this); };
Object.defineProperty(document, "hidden", { value: true });
"""


def press(page: Page, button: str, *nodes: int) -> None:
    for number in nodes:
        page.get_by_role("button", name=f"validator-{number}, validator, ").click()
    page.get_by_role("button", name=button, exact=True).click()


def sides(page: Page) -> list[bool]:
    """Returns for each node whether it is drawn in the left half."""
    script = "dots => dots.map((dot) => dot.offsetLeft < dot.parentElement.clientWidth / 2)"
    return [bool(side) for side in page.locator(".dot").evaluate_all(script)]


with chromium() as browser:
    tab = browser.new_page(reduced_motion="reduce", viewport={"width": 1400, "height": 800})
    problems: list[Exception] = []
    tab.on("pageerror", lambda error: problems.append(error))
    tab.add_init_script(RECORDER)
    tab.goto(f"{URL}#token={TOKEN}")
    expect(tab.locator("#health")).to_have_text("Live")

    press(tab, "Split off", 0, 2)
    expect(tab.locator("#result")).to_contain_text("The fault is proven")
    expect(tab.locator("#faults li")).to_have_count(1)
    assert tab.evaluate("window.cut") == 4
    assert sides(tab) == [True, False, True, False]
    press(tab, "Heal all")
    expect(tab.locator("#faults li")).to_have_count(0)
    assert tab.evaluate("window.cut") == 0

    height, short_id = tab.locator("#blocks li").first.inner_text().split()[:2]
    for key, found in [(height, f"Block {height[1:]}"), ("coin", "own coin"), (short_id, f"Block {height[1:]}")]:
        tab.get_by_label("Look up").fill(key)
        tab.keyboard.press("Enter")
        expect(tab.locator("#found li").first).to_contain_text(found)

    Path(FILE).touch()
    expect(tab.locator("#health-detail")).to_contain_text("Its testnet has shut down")
    expect(tab.locator("#health")).to_have_text("Passed")
    assert not problems, problems
