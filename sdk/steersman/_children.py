"""The command line of our own child processes."""

import sys


def module_command(module: str, *arguments: str) -> list[str]:
    """Return the command that runs a module with this Python.

    Without -P, a file such as `grpc.py` in the user's directory would be imported in place of the library.
    """
    return [sys.executable, "-P", "-m", module, *arguments]
