"""Tells a user of `steer` who has no cluster how to use the kubeconfig that kubectl reads.

The example is always a command that only reads. The user's own command may contain secrets, or may have been meant for
a lab that no longer exists.
"""

from __future__ import annotations

import os
import shlex
from pathlib import Path

from steersman import _contexts, goyaml
from steersman.document import Document
from steersman.texts import read_text


def kubeconfig_hint() -> str:
    """Return a sentence to append to a message, or "" if no kubeconfig has a context. It runs no exec plug-in."""
    kubeconfigs = _readable_kubeconfigs()
    if not any(document.get("contexts") for document in kubeconfigs.values()):
        return ""
    context = _contexts.current_context(kubeconfigs.values())
    if context and len(kubeconfigs) == 1:
        flags = ["--kubeconfig", *kubeconfigs]
    else:  # --kubeconfig takes only one file
        flags = ["--context", str(context or "NAME")]
    command = shlex.join(["steer", *flags, "get", "pods"])
    return f". To use a Steersman cluster from your kubeconfig, add {flags[0]} to each command: `{command}`"


def _readable_kubeconfigs() -> dict[str, Document]:
    # Unlike pathlib, os.path does not raise for a container's user whose home is unknown.
    names = os.environ.get("KUBECONFIG") or os.path.expanduser("~/.kube/config")  # noqa: PTH111
    kubeconfigs = {}
    for name in names.split(os.pathsep):
        try:
            document = goyaml.load(read_text(Path(name)))
        except (OSError, ValueError):
            continue
        if _contexts.is_kubeconfig(document):
            kubeconfigs[name] = document
    return kubeconfigs
