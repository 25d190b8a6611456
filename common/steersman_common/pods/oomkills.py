"""How an agent reports that a container was OOM-killed below its limits.

Kubernetes has one reason, OOMKilled, for a container's limit and for a node's lack of memory. A status has no other
field, so a container without a termination message of its own gets a fixed sentence.
"""

from typing import Final

NODE_OUT_OF_MEMORY: Final = "The node ran out of memory before the container reached a limit"


def was_by_node(termination_message: str) -> bool:
    return termination_message == NODE_OUT_OF_MEMORY
