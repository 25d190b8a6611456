"""Recognizes our long-running programs in a command line."""

from typing import Final

_BY_MODULE: Final = {
    "steersman_control.main": "steer-control",
    "steersman_node.main": "steer-node",
    "steersman_net.dns.process": "steer-dns",
    "steersman_node.runtime.stdio.standby": "steer-standby",
}


def program_name(word: str) -> str:
    """Return the program that a word of a command line names, as a path, as a module for `python -m`, or by itself."""
    return _BY_MODULE.get(word) or word.rpartition("/")[2]
