#!/usr/bin/env python3
"""A tiny chain with planted defects. The first node makes the blocks, and the others copy them from it.

A defect shows when a node loses the first one, so that the testnet starts well and a cut brings it out.
"""

import argparse
import hashlib
import json
import os
import threading
import time
import urllib.request
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer

parser = argparse.ArgumentParser()
parser.add_argument("--name", required=True)
parser.add_argument("--bind", required=True)
parser.add_argument("--leader", help="HOST:PORT; without it this node makes the blocks")
parser.add_argument("--defect", required=True, help="`none`, or a word that `has` is called with")
options = parser.parse_args()

PADDING = b" " * 1_000_000

blocks = ["genesis"]
struck = threading.Event()
cut_off = threading.Event()


def has(defect: str) -> bool:
    return struck.is_set() and options.defect == defect


def make_block() -> None:
    blocks.append(hashlib.sha256((blocks[-1] + options.name).encode()).hexdigest())


def follow() -> None:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with opener.open(f"http://{options.leader}/after/{len(blocks)}", timeout=1) as answer:
            blocks.extend(json.load(answer))
        cut_off.clear()
    except OSError:
        if len(blocks) > 1:
            struck.set()
            cut_off.set()


class Api(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        _, call, number = self.path.split("/")
        value: object = 1 if has("fall") and cut_off.is_set() else len(blocks) - 1
        if call == "after":
            value = blocks[int(number) :]
        elif call == "block":
            if has("hide") and cut_off.is_set():
                self.send_error(404)
                return
            is_rewritten = (has("rewrite") or has("wedge")) and number == "2"
            is_replaced = (has("swap") and cut_off.is_set()) or is_rewritten
            block = blocks[int(number)] + ("!" if is_replaced else "")
            value = {"hash": None if has("null") else block, "state": block + ("!" if has("state") else "")}
        if has("slow"):
            time.sleep(3)
        body = json.dumps(value).encode()
        # In pieces: to build 100 MB first can take longer than netsplit waits for an answer.
        pieces = 100 if has("huge") else 0
        length = len(body) + pieces * len(PADDING)
        try:
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (length, body))
            for _ in range(pieces):
                self.wfile.write(PADDING)
        except OSError:
            self.close_connection = True

    def log_message(self, format: str, *args: object) -> None:
        pass


ThreadingTCPServer.allow_reuse_address = True
for port in (26600, 26601):
    threading.Thread(target=ThreadingTCPServer((options.bind, port), Api).serve_forever, daemon=True).start()
while True:
    time.sleep(0.2)
    if has("crash"):
        os._exit(1)
    if options.leader is None or has("fork"):
        make_block()
    elif not has("wedge"):
        follow()
