#!/usr/bin/env python3
"""A chain of one node that takes transactions. Its block ids do not cover them, so only `durability` shows its defect.

After a restart it has lost a transaction of an old block, or has put one into a second block. The lost one was alone in
its block: the final audit takes an empty block for a pruned one, but would report any other change as a fork.
"""

import json
import pathlib
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer

bind, defect = sys.argv[1:]
store = pathlib.Path("data/blocks")
blocks: list[list[str]] = json.loads(store.read_text()) if store.exists() else [[]]
waiting: list[str] = []

filled = [block for block in blocks if block]
if filled and defect == "lose":
    [block for block in filled if len(block) == 1][-3].pop()
if filled and defect == "repeat":
    waiting.append(filled[-3][0])


class Api(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        _, call, argument = self.path.split("/")
        value: object = len(blocks) - 1
        if call == "send":
            waiting.append(argument)
            value = argument
        elif call == "block":
            value = {"id": f"block-{argument}", "transactions": blocks[int(argument)]}
        body = json.dumps(value).encode()
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body))

    def log_message(self, format: str, *args: object) -> None:
        pass


ThreadingTCPServer.allow_reuse_address = True
threading.Thread(target=ThreadingTCPServer((bind, 26601), Api).serve_forever, daemon=True).start()
while True:
    time.sleep(0.1)
    # Every second block takes at most one transaction, so that there is always one to lose.
    count = min(len(waiting), 1) if len(blocks) % 2 else len(waiting)
    block = [waiting.pop(0) for _ in range(count)]
    store.with_suffix(".new").write_text(json.dumps([*blocks, block]))
    store.with_suffix(".new").replace(store)
    blocks.append(block)
