#!/usr/bin/env python3
"""Show that geth, killed on a young chain, calls the valid chain INVALID after a restart.

One geth builds blocks and another follows it over the Engine API. The follower is killed,
misses three blocks and starts again. The script prints its answers as the chain grows, and
exits with 1 if any was INVALID. Run it as root in a network namespace of its own:

    unshare -n sh -c 'ip link set lo up && ./geth-rejects-its-chain.py GETH'
"""

# Only a chain of at most 64 blocks is affected. The source suggests this cause, which no patch has confirmed:
#
#   1. The kill loses the states in memory, so geth rewinds its head to the genesis. It takes this for an unfinished snap
#      sync, despite `--syncmode full`.
#   2. For a target of at most 64 blocks, `syncToHead` in eth/downloader/downloader.go disables the state database, but never
#      reaches the step that enables it.
#   3. Executing block 1 fails with `layer stale`, and geth records this local error as a bad block.
#
# geth recovers if it is restarted once the chain is past block 64, or if its consensus client keeps sending it new blocks. A
# kill alone may therefore not show the bug in a testnet. A graceful shutdown and `--state.scheme=hash` both avoid it.

import argparse
import base64
import hmac
import http.client
import json
import secrets
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Any

Json = dict[str, Any]
ZERO = "0x" + "00" * 32
ADDRESS = "0x" + "11" * 20
FORKS = "homestead eip150 eip155 eip158 byzantium constantinople petersburg istanbul berlin london"
CONFIG = {f"{fork}Block": 0 for fork in FORKS.split()}
CONFIG |= {"chainId": 1337, "terminalTotalDifficulty": 0, "shanghaiTime": 0}
ALLOC = {ADDRESS: {"balance": "0x1"}}
GENESIS = {"config": CONFIG, "difficulty": "0x0", "gasLimit": "0x1c9c380", "alloc": ALLOC}
FLAGS = "--syncmode=full --networkid=1337 --nodiscover --bootnodes= --nat=none --ipcdisable"


def encode(data: bytes) -> bytes:
    return base64.urlsafe_b64encode(data).rstrip(b"=")


class Geth:
    """A geth that uses three ports: for the Engine API, for administration and for peers."""

    def __init__(self, command: list[str], home: Path, port: int, stack: ExitStack) -> None:
        self.port, self.stack, self.secret = port, stack, secrets.token_bytes(32)
        home.mkdir()
        (home / "jwt").write_text(self.secret.hex())
        (home / "genesis.json").write_text(json.dumps(GENESIS))
        self.log = stack.enter_context((home / "log").open("w"))
        self.command = [*command, f"--datadir={home}", "--cache=128"]
        subprocess.run([*self.command, "init", home / "genesis.json"], stderr=self.log, check=True)
        self.command += [*FLAGS.split(), f"--authrpc.jwtsecret={home}/jwt", f"--port={port + 2}"]
        self.command += [f"--authrpc.port={port}", f"--http.port={port + 1}"]
        self.command += ["--http", "--http.api=admin,eth"]
        self.start()

    def start(self) -> None:
        self.process = self.stack.enter_context(subprocess.Popen(self.command, stderr=self.log))
        self.stack.callback(self.process.kill)
        while self.process.poll() is None:
            with suppress(ConnectionError):
                self.call("engine_exchangeCapabilities", [])
                return
            time.sleep(0.1)
        raise RuntimeError(f"geth did not start: see {self.log.name}")

    def stop(self, how: signal.Signals) -> None:
        self.process.send_signal(how)
        self.process.wait()

    def call(self, method: str, *params: object) -> Json:
        token = encode(b'{"alg":"HS256"}') + b"." + encode(b'{"iat":%d}' % int(time.time()))
        token += b"." + encode(hmac.digest(self.secret, token, "sha256"))
        headers = {"Content-Type": "application/json", "Authorization": f"Bearer {token.decode()}"}
        body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params})
        port = self.port if method.startswith("engine") else self.port + 1
        with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=30)) as connection:
            connection.request("POST", "/", body, headers)
            answer = json.load(connection.getresponse())
        if "error" in answer:
            raise RuntimeError(f"{method}: {answer['error']}")
        return answer["result"] if isinstance(answer["result"], dict) else {}

    def head(self) -> Json:
        return self.call("eth_getBlockByNumber", "latest", False)

    def choose(self, head: str, attributes: Json | None = None) -> Json:
        state = {"headBlockHash": head, "safeBlockHash": ZERO, "finalizedBlockHash": ZERO}
        return self.call("engine_forkchoiceUpdatedV2", state, attributes)

    def follow(self, block: Json) -> str:
        payload = self.call("engine_newPayloadV2", block)["status"]
        choice = self.choose(block["blockHash"])["payloadStatus"]["status"]
        return f"newPayload {payload}, forkchoiceUpdated {choice}"

    def build(self) -> Json:
        head = self.head()
        paid = {"index": head["number"], "validatorIndex": "0x0", "address": ADDRESS}
        attributes = {
            "timestamp": hex(int(head["timestamp"], 16) + 1),
            "prevRandao": ZERO,
            "suggestedFeeRecipient": ADDRESS,
            "withdrawals": [paid | {"amount": "0x1"}],
        }
        job = self.choose(head["hash"], attributes)["payloadId"]
        block: Json = self.call("engine_getPayloadV2", job)["executionPayload"]
        self.follow(block)
        return block


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("geth", help="the path of geth")
    parser.add_argument("--stop-at", type=int, default=35, help="the follower's last block")
    parser.add_argument("--until", type=int, default=55, help="the chain's last block")
    parser.add_argument("--restart-at", type=int, help="a block for a second, clean restart")
    parser.add_argument("--signal", choices=["SIGKILL", "SIGTERM"], default="SIGKILL")
    parser.add_argument("--scheme", choices=["path", "hash"], default="path")
    parser.add_argument("--pause", type=float, default=0.3, help="seconds between later blocks")
    args = parser.parse_args()
    home = Path(tempfile.mkdtemp(prefix="geth-"))
    print(f"data and logs: {home}")
    with ExitStack() as stack:
        command = [args.geth, f"--state.scheme={args.scheme}"]
        builder = Geth(command, home / "builder", 18550, stack)
        follower = Geth(command, home / "follower", 18560, stack)
        for _ in range(args.stop_at):
            follower.follow(builder.build())
        follower.stop(signal.Signals[args.signal])
        for _ in range(3):
            builder.build()
        last, rejected = "", False
        for number in range(args.stop_at + 4, args.until + 1):
            if number == args.restart_at:
                follower.stop(signal.SIGTERM)
            if number in (args.stop_at + 4, args.restart_at):
                follower.start()
                follower.call("admin_addPeer", builder.call("admin_nodeInfo")["enode"])
            answer = follower.follow(builder.build())
            if answer != last or number == args.until:
                print(f"block {number}: {answer}, head {int(follower.head()['number'], 16)}")
            last, rejected = answer, rejected or "INVALID" in answer
            time.sleep(args.pause)
    return int(rejected)


if __name__ == "__main__":
    sys.exit(main())
