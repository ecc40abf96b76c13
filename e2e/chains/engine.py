#!/usr/bin/env python3
"""Feeds one geth over the Engine API, in place of a beacon node. It needs a genesis at Fulu.

The leader has its geth build a block in each slot, stores the block, and serves it to the followers.
There are no votes: a block is final once the leader has stored it.
"""

import argparse
import base64
import hmac
import http.client
import http.server
import json
import os
import signal
import sys
import threading
import time
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any

Json = dict[str, Any]
BLOCKS = Path("data/blocks")
ENGINE_PORT = 8551
ZERO = "0x" + "00" * 32
POLL_SECONDS = 0.1


class Refused(Exception):
    """geth has answered, but has not done what was asked."""


def fetch(address: str, path: str, body: str | None = None, headers: Json | None = None) -> Any:
    """Returns the JSON of an answer, or None if there is no such path."""
    with closing(http.client.HTTPConnection(address, timeout=5)) as connection:
        connection.request("POST" if body else "GET", path, body, headers or {})
        answer = connection.getresponse()
        return None if answer.status == http.HTTPStatus.NOT_FOUND else json.load(answer)


def call(method: str, *params: object) -> Any:
    def encode(data: bytes) -> bytes:
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    token = encode(b'{"alg":"HS256"}') + b"." + encode(b'{"iat":%d}' % int(time.time()))
    token += b"." + encode(hmac.digest(bytes.fromhex(Path("jwt").read_text()), token, "sha256"))
    headers = {"Content-Type": "application/json", "Authorization": f"Bearer {token.decode()}"}
    body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params})
    answer = fetch(f"127.0.0.1:{ENGINE_PORT}", "/", body, headers)
    if "error" in answer:
        raise Refused(f"{method}: {answer['error']}")
    return answer["result"]


def expect_valid(status: Json) -> None:
    if status["status"] != "VALID":
        raise Refused(f"geth has answered {status}")


def finalize(block_hash: str, attributes: Json | None = None) -> Any:
    """Makes a block the final head. With attributes, it returns the ID of the next block's payload."""
    version = 4 if attributes and "slotNumber" in attributes else 3
    state = dict.fromkeys(["headBlockHash", "safeBlockHash", "finalizedBlockHash"], block_hash)
    answer = call(f"engine_forkchoiceUpdatedV{version}", state, attributes)
    expect_valid(answer["payloadStatus"])
    return answer["payloadId"]


def execute(block: Json) -> None:
    payload = block["executionPayload"]
    version = 5 if payload.get("slotNumber") else 4
    expect_valid(call(f"engine_newPayloadV{version}", payload, [], ZERO, block["executionRequests"]))
    finalize(payload["blockHash"])


def build(head: Json, genesis: Json, slot_seconds: int) -> Json:
    """Has geth fill a block until the next slot begins."""
    genesis_time = int(genesis["timestamp"], 16)
    slot = (max(int(time.time()), int(head["timestamp"], 16)) - genesis_time) // slot_seconds + 1
    timestamp = genesis_time + slot * slot_seconds
    attributes = {
        "timestamp": hex(timestamp),
        "prevRandao": ZERO,
        "suggestedFeeRecipient": "0x" + "11" * 20,
        "withdrawals": [],
        "parentBeaconBlockRoot": ZERO,
    }
    is_amsterdam = timestamp >= genesis["config"].get("amsterdamTime", float("inf"))
    if is_amsterdam:
        attributes |= {"slotNumber": hex(slot), "targetGasLimit": genesis["gasLimit"]}
    # geth takes the pool's transactions when it begins a payload, so it begins in the middle of the slot.
    time.sleep(max(0, timestamp - slot_seconds / 2 - time.time()))
    job = finalize(head["hash"], attributes)
    time.sleep(max(0, timestamp - time.time()))
    block: Json = call(f"engine_getPayloadV{6 if is_amsterdam else 5}", job)
    return block


def store(block: Json, path: Path) -> None:
    """Makes a block durable, so that the leader never builds another one in its place."""
    with (new := BLOCKS / "new").open("w") as file:
        json.dump(block, file)
        file.flush()
        os.fsync(file.fileno())
    new.rename(path)
    folder = os.open(BLOCKS, os.O_RDONLY)
    os.fsync(folder)
    os.close(folder)


def advance(leader: str | None, genesis: Json, slot_seconds: int) -> None:
    """Gives geth the block after its head, which may have gone back in a crash."""
    head = call("eth_getBlockByNumber", "latest", False)
    name = str(int(head["number"], 16) + 1)
    if leader:
        block = fetch(leader, f"/{name}")
    else:
        if not (BLOCKS / name).exists():
            store(build(head, genesis, slot_seconds), BLOCKS / name)
        block = json.loads((BLOCKS / name).read_text())
    if block:
        execute(block)
    else:
        time.sleep(POLL_SECONDS)


class QuietFiles(http.server.SimpleHTTPRequestHandler):
    def log_message(self, format: str, *args: Any) -> None:
        """Drops the line about each of the followers' polls."""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--slot-seconds", type=int, required=True)
    parser.add_argument("--bind", required=True, help="the address on which the leader serves blocks")
    parser.add_argument("--port", type=int, required=True)
    parser.add_argument("--leader", help="the leader's host and port, unless this node leads")
    args = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    genesis = json.loads(Path("genesis/genesis.json").read_text())
    if not args.leader:
        BLOCKS.mkdir(exist_ok=True)
        server = http.server.ThreadingHTTPServer((args.bind, args.port), partial(QuietFiles, directory=BLOCKS))
        threading.Thread(target=server.serve_forever, daemon=True).start()
    while True:
        try:
            advance(args.leader, genesis, args.slot_seconds)
        except (OSError, http.client.HTTPException, Refused) as error:
            print(f"trying again: {error}", flush=True)
            time.sleep(1)


if __name__ == "__main__":
    main()
