"""Lists the functions of a policy file, for `steer policy` and `steersman.testing`."""

from __future__ import annotations

import subprocess
from typing import Final

import click

from steersman import policyworker
from steersman.document import Document

DEFAULT_MEMORY_MIB: Final = 256
OPERATIONS: Final = ("CREATE", "UPDATE", "DELETE")


def policy_functions(name: str, source: str, memory: int = DEFAULT_MEMORY_MIB) -> list[Document]:
    """Run a policy file in a worker, and describe its decorated functions. Raises click.ClickException."""
    with subprocess.Popen(policyworker.COMMAND, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdin is not None
        assert process.stdout is not None
        start = {"name": name, "source": source, "memory": memory << 20, "trusted": True}  # the user's own file
        policyworker.write_frame(process.stdin, start)
        answer = policyworker.read_frame(process.stdout) or {"error": "the policy's process exited"}
        process.stdin.close()
    if "error" in answer:
        raise click.ClickException(f"the policy cannot be loaded: {answer['error']}")
    if not answer["result"]:
        raise click.ClickException(
            "the file defines no policy: decorate a function with validate, mutate, controller, node_filter or "
            "node_score from steersman.policies"
        )
    for function in answer["result"]:
        _check_called(function)
    return answer["result"]


def _check_called(function: Document) -> None:
    """Refuse a validating or mutating function that no request would reach. Raises click.ClickException."""
    if function["role"] not in ("validate", "mutate"):
        return
    name = function["name"]
    if not function.get("resources"):
        raise click.ClickException(f'{name} would never be called: name a resource, as in @{function["role"]}("pods")')
    operations = function.get("operations")
    if not operations or not set(operations) <= set(OPERATIONS):
        raise click.ClickException(f"the operations of {name} must be a list with some of {', '.join(OPERATIONS)}")
