"""From the last blocks of a mixed load to a contract's events: explorer.py URL"""

import re
import sys

from browser import chromium
from playwright.sync_api import expect

with chromium() as browser:
    page = browser.new_page()
    page.goto(sys.argv[1])
    rows = page.locator("#found li")
    expect(page.locator("#height")).to_have_text(re.compile(r"\d+"))
    page.get_by_role("button", name="Last blocks").click()
    while not rows.filter(has_text="call add(1)").count():
        # The first link of the list is the newest block; that of a block its parent.
        height = rows.locator("button").first.get_attribute("data-key")
        rows.locator("button").first.click()
        expect(rows.first).to_contain_text(f"Block {height}")
    rows.filter(has_text="call add(1)").locator("button").first.click()
    rows.filter(has_text="counted(").locator("button").click()
    expect(rows.first).to_contain_text("Contract")
    expect(rows.last).to_contain_text("counted(")
    page.get_by_label("Look up").fill("<b>x")
    page.keyboard.press("Enter")
    expect(rows.first).to_contain_text("`<b>x` is not a height")
