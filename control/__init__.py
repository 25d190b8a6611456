"""The control plane: one process per member, `steer-control`."""

from __future__ import annotations

import os

# gRPC reads this when it is first imported; without it, it logs every connection that ends, in addition to our own log.
os.environ.setdefault("GRPC_VERBOSITY", "ERROR")
