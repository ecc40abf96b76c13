#!/usr/bin/env python3
"""Signs a transfer of the built-in chain, sends it, and waits until it is final. docs/node.md explains its bytes.

    pip install bech32m blake3 cryptography grpcio-reflection
    python3 transfer.py my.key                     # makes the key if there is none, and prints its address
    python3 transfer.py my.key NODE TO AMOUNT      # NODE is an API of `netsplit status`, TO an address
"""

import os
import struct
import sys
import time
from pathlib import Path
from typing import Any

import grpc
from bech32m.codecs import Encoding, bech32_decode, bech32_encode, convertbits
from blake3 import blake3
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from google.protobuf import descriptor_pool, message_factory
from grpc_reflection.v1alpha.proto_reflection_descriptor_database import ProtoReflectionDescriptorDatabase

SERVICE = "netsplit.node.v1.Node"
ED25519 = b"\x01"
TRANSFER = b"\x00"
FEE = 1
WAIT_SECONDS = 60


def read_key(file: Path) -> Ed25519PrivateKey:
    if not file.exists():
        file.touch(mode=0o600)
        file.write_text((ED25519 + os.urandom(32)).hex())
    return Ed25519PrivateKey.from_private_bytes(bytes.fromhex(file.read_text())[1:])


def address_bytes(address: str) -> bytes:
    prefix, data, encoding = bech32_decode(address)
    if (prefix, encoding) != ("ns", Encoding.BECH32M):
        sys.exit(f"{address} is no address of this chain")
    return bytes(convertbits(data, 5, 8, pad=False))


def signed(key: Ed25519PrivateKey, body: bytes) -> bytes:
    signer: bytes = ED25519 + key.public_key().public_bytes_raw()
    transaction_id = blake3(b"netsplit/transac" + body + signer).digest()
    signature: bytes = key.sign(b"netsplit/sign-tx" + transaction_id)
    return struct.pack("<I", len(body)) + body + signer + signature


class Node:
    """Learns the messages from the node itself, by reflection."""

    def __init__(self, address: str) -> None:
        self.channel = grpc.insecure_channel(address, options=[("grpc.enable_http_proxy", 0)])
        self.pool = descriptor_pool.DescriptorPool(ProtoReflectionDescriptorDatabase(self.channel))

    def call(self, name: str, **fields: object) -> Any:
        method = self.pool.FindServiceByName(SERVICE).methods_by_name[name]
        request = message_factory.GetMessageClass(method.input_type)(**fields)
        answer = self.channel.unary_unary(f"/{SERVICE}/{name}")(request.SerializeToString(), timeout=10)
        return message_factory.GetMessageClass(method.output_type).FromString(answer)


def transfer(key: Ed25519PrivateKey, own: str, node: Node, to: str, amount: int) -> None:
    chain_id = node.call("GetStatus").genesis_hash
    nonce = node.call("GetAccount", address=own).nonce
    body = chain_id + struct.pack("<QQQ", nonce, FEE, 0) + TRANSFER + address_bytes(to) + struct.pack("<Q", amount)
    result = node.call("SubmitTransactions", transactions=[signed(key, body)]).results[0]
    if result.HasField("refused"):
        sys.exit(f"the node refuses it: {result.refused.message}")
    deadline = time.monotonic() + WAIT_SECONDS
    while time.monotonic() < deadline:
        try:
            height = node.call("GetTransaction", id=result.accepted).height
        except grpc.RpcError as error:
            # A mined block holds it, and is not final yet.
            if error.code() != grpc.StatusCode.NOT_FOUND:
                raise
            height = 0
        if height:
            print(f"{result.accepted.hex()} is final in block {height}")
            return
        time.sleep(0.1)
    sys.exit(f"{result.accepted.hex()} is not final after {WAIT_SECONDS} s, and may still become so")


def main() -> None:
    if len(sys.argv) not in (2, 5):
        sys.exit(__doc__)
    key = read_key(Path(sys.argv[1]))
    own = bech32_encode("ns", convertbits(ED25519 + key.public_key().public_bytes_raw(), 8, 5), Encoding.BECH32M)
    if len(sys.argv) == 2:
        print(own)
        return
    try:
        transfer(key, own, Node(sys.argv[2]), sys.argv[3], int(sys.argv[4]))
    except grpc.RpcError as error:
        sys.exit(f"{sys.argv[2]}: {error.details()}")
    except ValueError as error:
        sys.exit(f"TO must be an address, and AMOUNT a number: {error}")


if __name__ == "__main__":
    main()
