"""A stand-in for a Sui Testnet full node and a Walrus aggregator, for the tests and the demo.

    python3 stand_in.py DESCRIPTION

It listens on 127.0.0.1, prints the URLs of the full node and of the aggregator on one line, and
ends when its standard input does. It is written from docs/chain.md and shares no code with the
client. DESCRIPTION is a JSON file that is read again for each request:

    epoch        the current Walrus epoch
    shards       the weight of each committee member [default: one member with 1000]
    certified    [{"epoch", "blob_id", "end_epoch"}]; null for a contract without snapshots
    tally        {"epoch", "weights": [[blob ID, weight]]}
    blobs        {blob ID: path}, which the aggregator serves

With a `system_object` in hex, it is a private Walrus network.

These make the full node misbehave: `age_seconds` of its latest checkpoint, another `chain_id`, the
gRPC status with which all calls `fail`, a list of `missing` objects ("system", "package", "inner",
"snapshots"), and a number of `trailing` bytes after the snapshot state. `turns` is a list of such
changes that apply to one call each, in rotation, as behind a load balancer. With `date_age_seconds`,
answers have a `date` header that is so old.
"""

from __future__ import annotations

import base64
import hashlib
import itertools
import json
import re
import socketserver
import struct
import sys
import threading
import time
from email.utils import formatdate
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

CHAIN_ID = "69WiPg3DAQiwdxfncX6wYQ2siKwAe6L9BZthQea3JNMD"
SYSTEM = bytes.fromhex("6c2547cbbc38025cf3adac45f63cb0a8d12ecf777cdc75a4971612bf97fdf6af")
PACKAGE, ORIGIN, VERSION = b"\x05" * 32, b"\x04" * 32, struct.pack("<Q", 5)
NOT_FOUND = 5
CALLS = itertools.count()

# Frame types and flags of HTTP/2.
DATA, HEADERS, SETTINGS = 0, 1, 4
END_STREAM, ACK, END_HEADERS = 1, 1, 4


def description() -> dict[str, Any]:
    found: dict[str, Any] = json.loads(Path(sys.argv[1]).read_text(encoding="utf-8"))
    return found


def varint(number: int) -> bytes:
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + varint(number >> 7)


def sized(data: bytes) -> bytes:
    return varint(len(data)) + data


def vector(elements: list[bytes]) -> bytes:
    return varint(len(elements)) + b"".join(elements)


def field(number: int, value: bytes) -> bytes:
    """A length-delimited field of a Protocol Buffers message."""
    return varint(number << 3 | 2) + sized(value)


def blob_id(text: str) -> bytes:
    return base64.urlsafe_b64decode(text + "=")


def dynamic_field(parent: bytes, key: bytes, type_tag: bytes, value: bytes) -> tuple[bytes, bytes]:
    hashed = b"\xf0" + parent + struct.pack("<Q", len(key)) + key + type_tag
    name = hashlib.blake2b(hashed, digest_size=32).digest()
    return name, field(8, field(2, name + key + value))


def snapshot_state(chain: dict[str, Any]) -> bytes:
    tally = chain.get("tally", {"epoch": 0, "weights": []})
    certified = [
        struct.pack("<I32sI", it["epoch"], blob_id(it["blob_id"]), it["end_epoch"])
        for it in chain["certified"]
    ]
    weights = [struct.pack("<32sH", blob_id(blob), weight) for blob, weight in tally["weights"]]
    voters = [bytes([index]) * 32 for index in range(len(weights))]
    state = vector(certified) + struct.pack("<I", tally["epoch"]) + vector(weights) + vector(voters)
    return state + bytes(chain.get("trailing", 0))


def objects(chain: dict[str, Any]) -> dict[bytes, bytes]:
    """The `Object` message of each object, by its ID."""
    system_id = bytes.fromhex(chain.get("system_object", SYSTEM.hex()).removeprefix("0x"))
    shards = chain.get("shards", [1000])
    members = [sized(bytes(96)) + struct.pack("<H32x", weight) for weight in shards]
    inner = vector(members) + struct.pack("<HI", sum(shards), chain["epoch"]) + b"more"
    system = field(6, b"0x1::system::System") + field(
        8, field(2, system_id + VERSION + PACKAGE + b"\0")
    )
    found = {
        "system": (system_id, system),
        "inner": dynamic_field(system_id, VERSION, b"\x02", inner),
    }
    types = [b"System"]
    if chain.get("certified") is not None:
        types.append(b"SnapshotStateKey")
        tag = b"\x07" + ORIGIN + sized(b"system") + sized(types[-1]) + b"\0"
        found["snapshots"] = dynamic_field(system_id, b"\0", tag, snapshot_state(chain))
    package = field(3, b"0x" + ORIGIN.hex().encode())
    origins = [field(5, field(1, b"system") + field(2, name) + package) for name in types]
    found["package"] = PACKAGE, field(9, b"".join(origins))
    return dict(entry for role, entry in found.items() if role not in chain.get("missing", []))


def answer(chain: dict[str, Any], request: bytes) -> tuple[int, bytes]:
    """The gRPC status and the message. Only GetServiceInfo has a request without an object ID."""
    if "fail" in chain:
        return chain["fail"], b""
    wanted = re.search(rb"0x([0-9a-f]{64})", request)
    if not wanted:
        seconds = b"\x08" + varint(int(time.time()) - chain.get("age_seconds", 0))
        return 0, field(1, chain.get("chain_id", CHAIN_ID).encode()) + field(5, seconds)
    found = objects(chain).get(bytes.fromhex(wanted[1].decode()))
    return (0, field(1, found)) if found else (NOT_FOUND, b"")


class FullNode(socketserver.StreamRequestHandler):
    """As much of HTTP/2 as short unary calls need. The headers of requests are not decoded."""

    # As in real gRPC servers. Otherwise each reply waits 40 ms for an acknowledgement.
    disable_nagle_algorithm = True

    def handle(self) -> None:
        self.rfile.read(len(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"))
        self.send(SETTINGS, 0, 0, b"")
        request = b""
        while len(head := self.rfile.read(9)) == 9:
            kind, flags, stream = struct.unpack(">BBI", head[3:])
            payload = self.rfile.read(int.from_bytes(head[:3], "big"))
            if kind == SETTINGS and not flags & ACK:
                self.send(SETTINGS, ACK, 0, b"")
            elif kind == DATA:
                request += payload
                if flags & END_STREAM:
                    self.reply(stream, request)
                    request = b""

    def reply(self, stream: int, request: bytes) -> None:
        chain = description()
        if "turns" in chain:
            chain |= chain["turns"][next(CALLS) % len(chain["turns"])]
        status, message = answer(chain, request)
        # In HPACK, 0x88 is `:status: 200`, and 0x00 begins a literal name and value.
        headers = b"\x88\0" + sized(b"content-type") + sized(b"application/grpc")
        checkpoint = time.time() - chain.get("age_seconds", 0)
        headers += b"\0" + sized(b"x-sui-timestamp-ms") + sized(b"%d" % (checkpoint * 1000))
        if "date_age_seconds" in chain:
            date = formatdate(time.time() - chain["date_age_seconds"], usegmt=True)
            headers += b"\0" + sized(b"date") + sized(date.encode())
        trailers = b"\0" + sized(b"grpc-status") + sized(b"%d" % status)
        if status:
            self.send(HEADERS, END_HEADERS | END_STREAM, stream, headers + trailers)
            return
        self.send(HEADERS, END_HEADERS, stream, headers)
        self.send(DATA, 0, stream, struct.pack(">BI", 0, len(message)) + message)
        self.send(HEADERS, END_HEADERS | END_STREAM, stream, trailers)

    def send(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        head = len(payload).to_bytes(3, "big") + struct.pack(">BBI", kind, flags, stream)
        self.wfile.write(head + payload)


class Aggregator(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        path = description().get("blobs", {}).get(self.path.removeprefix("/v1/blobs/"))
        data = Path(path).read_bytes() if path else b""
        asked = re.fullmatch(r"bytes=(\d+)-(\d+)", self.headers.get("Range", ""))
        first, last = map(int, asked.groups()) if asked else (0, len(data) - 1)
        # A real aggregator rejects a range that does not end inside the blob.
        code = 404 if not path else 416 if last >= len(data) else 206 if asked else 200
        body = data[first : last + 1] if code < 300 else b""
        self.send_response(code)
        self.send_header("Content-Length", str(len(body)))
        if code == 206:
            self.send_header("Content-Range", f"bytes {first}-{last}/{len(data)}")
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass


def main() -> None:
    full_node = socketserver.ThreadingTCPServer(("127.0.0.1", 0), FullNode)
    full_node.daemon_threads = True
    aggregator = ThreadingHTTPServer(("127.0.0.1", 0), Aggregator)
    for server in full_node, aggregator:
        threading.Thread(target=server.serve_forever, daemon=True).start()
    ports = full_node.server_address[1], aggregator.server_address[1]
    print(f"http://127.0.0.1:{ports[0]} walrus+http://127.0.0.1:{ports[1]}", flush=True)
    sys.stdin.read()


if __name__ == "__main__":
    main()
