"""Starts many copies of tools/stand_in.py by forking, which saves Python's start for each.

The launcher prints the path of a Unix socket, and exits when its standard input closes. A client
connects, and sends the path of a description on one line. The connection then is the standard
input and output of a new stand-in, and closes only after that process has ended.

Usage: stand_in_launcher.py TOOLS_DIRECTORY
"""

import importlib
import os
import select
import socketserver
import sys
import tempfile
from pathlib import Path

sys.path.insert(0, sys.argv[1])
stand_in = importlib.import_module("stand_in")


class Launch(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        description = Path(os.fsdecode(self.rfile.readline().rstrip(b"\n")))

        # This process keeps the connection open until the stand-in has released its ports.
        if os.fork() != 0:
            os.wait()
            return

        os.chdir(description.parent)
        os.dup2(self.connection.fileno(), sys.stdin.fileno())
        os.dup2(self.connection.fileno(), sys.stdout.fileno())
        sys.argv[1] = str(description)
        stand_in.main()
        os._exit(0)


class Launcher(socketserver.ForkingMixIn, socketserver.UnixStreamServer):
    # With the defaults, tests on many cores would wait for each other.
    max_children = request_queue_size = 1024


with tempfile.TemporaryDirectory() as directory:
    address = os.path.join(directory, "socket")
    launcher = Launcher(address, Launch)
    print(address, flush=True)
    while sys.stdin not in select.select([sys.stdin, launcher], [], [])[0]:
        launcher.handle_request()
        launcher.collect_children()
