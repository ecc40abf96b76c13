#!/usr/bin/env python3
"""A tiny chain that survives every fault, unless it is given a defect for `netsplit explore` to find.

The first node makes the blocks, and the others copy them from it. Only those have the defect.

    defect     needs                                      shows as
    alone      no answer of the first node                a fork
    torn       a kill                                     a fork
    stuck      a pause                                    no recovery
    orphan     a start without an answer of the first     a fork
    fragile    a pause soon after a start                 an exit
    stale      an end while its link is slow              another state
    frozen     a kill                                     no answer
"""

import argparse
import hashlib
import json
import os
import signal
import threading
import time
import urllib.request
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer

DEFECTS = ["alone", "torn", "stuck", "orphan", "fragile", "stale", "frozen"]
TICK_SECONDS = 0.1
PAUSE_SECONDS = 0.8
FRAGILE_SECONDS = 3
SLOW_SECONDS = 0.1

parser = argparse.ArgumentParser()
parser.add_argument("--bind", required=True)
parser.add_argument("--leader", help="HOST:PORT; without it this node makes the blocks")
parser.add_argument("--defect", required=True, choices=["none", *DEFECTS])
options = parser.parse_args()
defect = options.defect if options.leader else "none"

store = Path("data/blocks")
running = Path("data/running")
slow = Path("data/slow")
has_restarted = store.exists()
blocks: list[str] = json.loads(store.read_text()) if has_restarted else ["genesis"]
if defect == "torn" and running.exists():
    blocks[-1] += "!"
if defect == "frozen" and running.exists():
    signal.pause()
state_prefix = "!" if defect == "stale" and slow.exists() else ""
running.touch()
data_folder = os.open("data", os.O_RDONLY)
# The previous process may have ended between its last rename and the sync.
os.fsync(data_folder)
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def add(new: list[str]) -> None:
    """No block is shown before it would survive a power loss."""
    with store.with_suffix(".new").open("w") as file:
        json.dump(blocks + new, file)
        file.flush()
        os.fsync(file.fileno())
    store.with_suffix(".new").replace(store)
    os.fsync(data_folder)
    blocks.extend(new)


def make_block() -> None:
    add([hashlib.sha256(blocks[-1].encode() + os.urandom(8)).hexdigest()])


def follow(is_first_call: bool) -> None:
    began = time.monotonic()
    try:
        with opener.open(f"http://{options.leader}/after/{len(blocks)}", timeout=1) as answer:
            new = json.load(answer)
    except (OSError, ValueError) as error:
        is_silent = isinstance(getattr(error, "reason", error), TimeoutError)
        is_orphan = defect == "orphan" and has_restarted and is_first_call
        if is_silent and len(blocks) > 1 and (defect == "alone" or is_orphan):
            make_block()
        return
    if time.monotonic() - began > SLOW_SECONDS:
        slow.touch()
    else:
        slow.unlink(missing_ok=True)
    # After a pause this thread may run before the one that notices it.
    if defect != "stuck" or not (time.monotonic() - last_tick > PAUSE_SECONDS or was_paused.is_set()):
        add(new)


def end_in_order(number: int, frame: object) -> None:
    running.unlink()
    os._exit(0)


class Api(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        _, call, number = self.path.split("/")
        value: object = len(blocks) - 1
        if call == "after":
            value = blocks[int(number) :]
        elif call == "block":
            value = {"hash": blocks[int(number)], "state": state_prefix + blocks[int(number)]}
        body = json.dumps(value).encode()
        try:
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body))
        except OSError:
            self.close_connection = True

    def log_message(self, format: str, *args: object) -> None:
        pass


def watch_for_pauses() -> None:
    global last_tick
    started = time.monotonic()
    while True:
        last_tick = time.monotonic()
        time.sleep(TICK_SECONDS)
        if time.monotonic() - last_tick > PAUSE_SECONDS:
            was_paused.set()
            if defect == "fragile" and has_restarted and last_tick - started < FRAGILE_SECONDS:
                os._exit(7)


last_tick = time.monotonic()
was_paused = threading.Event()
signal.signal(signal.SIGTERM, end_in_order)
# Otherwise, open connections would keep the process alive after a failed write has ended the main thread.
ThreadingTCPServer.daemon_threads = True
ThreadingTCPServer.allow_reuse_address = True
for port in (26600, 26601):
    threading.Thread(target=ThreadingTCPServer((options.bind, port), Api).serve_forever, daemon=True).start()
threading.Thread(target=watch_for_pauses, daemon=True).start()
calls = 0
while True:
    if options.leader is None:
        make_block()
    else:
        follow(is_first_call=calls == 0)
        calls += 1
    time.sleep(TICK_SECONDS)
