"""Gives the recorded answers of two storage nodes to requests for metadata, over TLS on loopback.

The server plays both a peer and the local node, and the `Host` header selects between them.
The peer has the metadata of one blob, and the local node accepts an upload of only that metadata.
The server prints its port, and exits when its standard input closes. It writes the ID of an
uploaded blob to the file `stored`.

Usage: metadata_server.py RECORDED_ANSWERS CERTIFICATE KEY
"""

import base64
import json
import ssl
import sys
import threading
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer

RECORDED = Path(sys.argv[1])
# The 32 bytes of the blob ID, followed by the metadata.
PEER_ANSWER = (RECORDED / "get-200.bin").read_bytes()
BLOB_ID = base64.urlsafe_b64encode(PEER_ANSWER[:32]).decode().rstrip("=")
RESOURCE = f"/v1/blobs/{BLOB_ID}/metadata"
PUT_ANSWERS = [
    json.loads(line) for line in (RECORDED / "put-answers.jsonl").read_text().splitlines()
]
STORED = Path("stored")


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        if self.is_for_peer() and self.path == RESOURCE:
            self.answer(200, PEER_ANSWER)
        else:
            self.answer(404, (RECORDED / "get-404.json").read_bytes())

    def do_PUT(self) -> None:
        case = self.case_of_upload(self.read_chunks())
        if case == "good":
            STORED.write_text(BLOB_ID)
        recorded = next(answer for answer in PUT_ANSWERS if answer["case"] == case)
        self.answer(recorded["status"], recorded["body"].encode())

    def case_of_upload(self, body: bytes) -> str:
        """Returns the name of the case in `put-answers.jsonl` that fits this upload."""
        if self.headers.get("Content-Type") not in (None, "application/octet-stream"):
            return "curl's default form content type"
        if body != PEER_ANSWER[32:]:
            return "truncated"
        if self.path != RESOURCE:
            return "another blob's metadata"
        if self.is_for_peer() or STORED.exists():
            return "repeated"
        return "good"

    def is_for_peer(self) -> bool:
        return self.headers.get("Host") != "localhost:9185"

    def read_chunks(self) -> bytes:
        body = b""
        while True:
            length = int(self.rfile.readline(), 16)
            body += self.rfile.read(length)
            self.rfile.readline()
            if length == 0:
                return body

    def answer(self, status: int, body: bytes) -> None:
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def main() -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(sys.argv[2], sys.argv[3])
    # Unlike `HTTPServer`, this class does not look up the name of its host.
    server = ThreadingTCPServer(("127.0.0.1", 0), Handler)
    server.socket = context.wrap_socket(server.socket, server_side=True)

    threading.Thread(target=server.serve_forever, daemon=True).start()
    print(server.server_address[1], flush=True)
    sys.stdin.read()


if __name__ == "__main__":
    main()
