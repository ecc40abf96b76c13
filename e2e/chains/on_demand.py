#!/usr/bin/env python3
"""A tiny chain that makes a block for each transaction: on_demand.py API_PORT LEDGER [CERTIFICATE KEY]

The nodes share the file LEDGER, which has a line for each block.
"""

import json
import ssl
import sys
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer

port, ledger, *tls = sys.argv[1:]


class Api(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        with open(ledger, "a+") as file:
            if self.path.startswith("/send/"):
                file.write(self.path + "\n")
            file.seek(0)
            body = json.dumps({"sent": self.path, "blocks": ["genesis", *file.read().split()]}).encode()
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body))

    def log_message(self, format: str, *args: object) -> None:
        pass


ThreadingTCPServer.request_queue_size = 64
server = ThreadingTCPServer(("", int(port)), Api)
if tls:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tls[0], tls[1])
    server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
server.serve_forever()
