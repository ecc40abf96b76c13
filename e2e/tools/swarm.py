"""The page shows who has the file of the scenario: swarm.py URL"""

import sys

from browser import chromium
from playwright.sync_api import expect

with chromium() as browser:
    page = browser.new_page()
    page.goto(sys.argv[1])
    expect(page.get_by_label("File", exact=True)).to_contain_text("numbers.txt, 10.9 MB")
    expect(page.locator("#holders li", has_text="origin-0")).to_contain_text("whole")
    expect(page.locator("#holders")).not_to_contain_text("far-0")
