"""The kubelet credential provider plug-in of lab nodes: passes a request to `daemon.py`, and prints the response.

It runs as a script for every pull, with the path of the daemon's socket, and so imports very little.
"""

import socket
import sys


def main() -> None:
    with socket.socket(socket.AF_UNIX) as daemon:
        try:
            daemon.connect(sys.argv[1])
            daemon.sendall(sys.stdin.buffer.read())
            daemon.shutdown(socket.SHUT_WR)
            response = b"".join(iter(lambda: daemon.recv(65536), b""))
        except OSError as error:
            sys.exit(f"the lab's uplink is not responding ({error}); `steer lab up` restarts it")
    if not response.startswith(b"{"):
        sys.exit(response.decode(errors="replace"))
    sys.stdout.buffer.write(response)


if __name__ == "__main__":
    main()
