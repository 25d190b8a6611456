"""The cluster and the user that kubectl would use, beside those of `steer`. Nothing here connects or runs a plug-in."""

from __future__ import annotations

import os
import shlex
from pathlib import Path
from typing import Final

from steersman import _contexts, _der, goyaml
from steersman._tokens import LoginError
from steersman.document import Document
from steersman.texts import read_text

CA_NAME: Final = b"steersman-ca"  # the name of every Steersman cluster's CA starts with this


def kubeconfig_hint() -> str:
    """Return a sentence that tells a user without a cluster how to use the kubeconfig, or "" if it has no context.

    The example only reads. The user's own command may contain secrets, or be meant for a lab that no longer exists.
    """
    kubeconfigs = _readable_kubeconfigs()
    if not any(document.get("contexts") for document in kubeconfigs.values()):
        return ""
    context = _contexts.current_context(kubeconfigs.values())
    if context and len(kubeconfigs) == 1:
        flags = ["--kubeconfig", *map(str, kubeconfigs)]
    else:  # --kubeconfig takes only one file
        flags = ["--context", str(context or "NAME")]
    command = shlex.join(["steer", *flags, "get", "pods"])
    return f". To use a Steersman cluster from your kubeconfig, add {flags[0]} to each command: `{command}`"


def conflict(name: str, ca: Path, certificate: Path | None) -> str | None:
    """Return why to refuse, if kubectl has another Steersman cluster or user than `steer`'s cluster `name`."""
    kubeconfigs = _readable_kubeconfigs()
    try:
        context = _contexts.current_context(kubeconfigs.values())
        their_ca, their_certificate = _contexts.identity(kubeconfigs, context)
        authorities, own_authorities = _certificates(their_ca), _certificates(ca)
        if not any(CA_NAME in _der.subject(authority) for authority in authorities):
            return None
    except (LoginError, OSError, ValueError, AttributeError, TypeError):
        return None  # kubectl could not use it either
    if set(authorities).isdisjoint(own_authorities):  # during a rotation, a file has two
        difference = "another cluster"
    elif _user(their_certificate) != _user(certificate):
        difference = "another user"
    else:
        return None
    return (
        f"steer's current cluster is {name!r}, but KUBECONFIG selects {difference}, in its context {context!r}. Choose "
        f"with `--cluster {shlex.quote(name)}` or `--context {shlex.quote(str(context))}`, or unset KUBECONFIG. In Python, "
        f'use connect({name!r}) or connect(path=os.environ["KUBECONFIG"])'
    )


def _certificates(path: Path | None) -> list[bytes]:
    return _der.certificates(path.read_bytes()) if path else []


def _user(certificate: Path | None) -> bytes | None:
    """The name and the groups in a certificate, which a renewal keeps. None means unknown."""
    try:
        return _der.subject(_certificates(certificate)[0])
    except (OSError, ValueError, IndexError):
        return None


def _readable_kubeconfigs() -> dict[Path, Document]:
    kubeconfigs = {}
    for name in _contexts.kubectl_files().split(os.pathsep):
        try:
            document = goyaml.load(read_text(Path(name)))
        except (OSError, ValueError):
            continue
        if _contexts.is_kubeconfig(document):
            kubeconfigs[Path(name)] = document
    return kubeconfigs
