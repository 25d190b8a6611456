"""How an agent reports that a container was OOM-killed below its limits.

Kubernetes has one reason, OOMKilled, for a container's limit and for a node's lack of memory. A status has no other
field, so a container without a termination message of its own gets a fixed sentence. An event has that sentence in any
case, also if the victim was a child process.
"""

from typing import Final

NODE_OUT_OF_MEMORY: Final = "The node ran out of memory before the container reached a limit"
NODE_EVENT: Final = "NodeOutOfMemory"  # the node's lack of memory has ended a container
PROCESS_EVENT: Final = "OOMKilling"  # a process was killed, and its container continues


def was_by_node(message: str) -> bool:
    """Whether a termination message or an event's message blames the node."""
    return message.endswith(NODE_OUT_OF_MEMORY)
