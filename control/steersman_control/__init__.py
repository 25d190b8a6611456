"""The control plane: one process per member, `steer-control`.

PYTEST_DONT_REWRITE: we ship a pytest plug-in, so pytest would warn if this is imported before it starts.
"""

from __future__ import annotations

import os

# Keep gRPC from logging every closed connection. It reads this variable when it is first imported.
os.environ.setdefault("GRPC_VERBOSITY", "ERROR")
