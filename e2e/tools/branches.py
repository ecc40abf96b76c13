"""Splits the miners of examples/mining.yaml on the live page, which shows their branches: branches.py URL TOKEN"""

import re
import sys

from browser import chromium
from playwright.sync_api import expect

URL, TOKEN = sys.argv[1:]

with chromium() as browser:
    page = browser.new_page(reduced_motion="reduce")
    page.goto(f"{URL}#token={TOKEN}")
    for miner in ["west-0", "west-1"]:
        page.get_by_role("button", name=f"{miner}, miner").click()
    page.get_by_role("button", name="Split off").click()
    expect(page.locator("#health")).to_have_text("Branched")
    branches = page.locator("#branches li")
    for side in ["big-0, small-0", "west-0, west-1"]:
        expect(branches.filter(has_text=re.compile(rf"blocks? after #\d+ · {side}$"))).to_be_visible()
    page.get_by_role("button", name="Heal all").click()
    expect(page.locator("#health")).to_have_text("Live")
    expect(page.locator("#branches")).to_be_hidden()
