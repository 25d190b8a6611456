"""Moves the values of a pod template's variables into a Secret, which the role `view` may not read. Pure.

A Secret refuses some variable names as keys, so each key is the position of its variable.
"""

from __future__ import annotations

import base64

from steersman.document import Document
from steersman_common.kubelet.environment import expand


def move_out(container: Document, secret_name: str) -> dict[str, str]:
    """Make a container read its literal variables from a Secret. Returns that Secret's `data`."""
    values: dict[str, str] = {}
    data = {}
    for position, variable in enumerate(container.get("env") or ()):
        if variable.get("valueFrom"):
            continue
        # A node expands $(NAME) and $$ in a literal value, but not in one from a Secret.
        value = expand(variable.pop("value", ""), values)
        values[variable["name"]] = value
        key = str(position)
        data[key] = base64.b64encode(value.encode(errors="surrogateescape")).decode()
        variable["valueFrom"] = {"secretKeyRef": {"name": secret_name, "key": key}}
    return data
