"""Measures the scrapes and the live page of a testnet that runs on this machine:

    netsplit page --json | e2e/tools/python.sh e2e/tools/measure.py
"""

import json
import re
import sys
import time
import urllib.request

from browser import chromium

SECONDS = 20
# Counts what the page receives, and times each block from its first node to the frame that shows it.
PROBE = """
window.seen = { bytes: 0, delays: [] };
window.EventSource = class extends EventSource {
  constructor(address) {
    super(address);
    this.addEventListener("message", ({ data }) => {
      seen.bytes += new Blob([data]).size + 8;
      const block = JSON.parse(data).chain.blocks[0];
      if (block.height > this.height) requestAnimationFrame(() => seen.delays.push(Date.now() - block.finalAtMs));
      this.height = block.height;
    });
  }
};
"""
URL = json.load(sys.stdin)["url"]


def get(url):
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=30) as answer:
        return answer.read()


def cpu_seconds(session):
    return sum(process["cpuTime"] for process in session.send("SystemInfo.getProcessInfo")["processInfo"])


targets = [group["targets"][0] for group in json.loads(get(f"{URL}targets"))]
for name, some in [("the testnet", targets[:1]), (f"{len(targets) - 1} nodes", targets[1:])]:
    began = time.monotonic()
    text = b"".join(get(f"http://{target}/metrics") for target in some)
    took, series = time.monotonic() - began, len(re.findall(rb"(?m)^\w", text))
    print(f"scrape of {name}: {series} series, {len(text)} bytes, {took * 1000:.0f} ms")

with chromium() as browser:
    page, session = browser.new_page(viewport={"width": 1440, "height": 900}), browser.new_browser_cdp_session()
    page.add_init_script(PROBE)
    page.goto(URL)
    page.wait_for_timeout(5000)
    page.evaluate("seen = { bytes: 0, delays: [] }")
    before = cpu_seconds(session)
    page.wait_for_timeout(SECONDS * 1000)
    seen, used = page.evaluate("seen"), cpu_seconds(session) - before
    delays = sorted(seen["delays"])
    print(f"final block to page: median {delays[len(delays) // 2]} ms, at most {delays[-1]} ms, {len(delays)} blocks")
    print(f"page: {seen['bytes'] / SECONDS:.0f} bytes/s; all of Chromium, without a GPU: {used / SECONDS:.1%} of a core")
