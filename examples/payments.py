#!/usr/bin/env python3
"""A payment service for batuta/saga.ba. It fails each first attempt, and charges each key once.

python3 payments.py [PORT]
"""

import json
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer

seen: set[str] = set()
charged: set[str] = set()


class Payments(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        charge = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        key = self.headers["Idempotency-Key"]
        status = 503 if key not in seen else 402 if charge["card"] == "empty" else 200
        seen.add(key)
        if status == 200 and key not in charged:
            charged.add(key)
            print(f"charged {charge['cents']} cents", flush=True)
        self.send_response(status)
        self.send_header("Content-Length", "0")
        self.end_headers()


port = int(sys.argv[1]) if len(sys.argv) > 1 else 9000
HTTPServer(("127.0.0.1", port), Payments).serve_forever()
