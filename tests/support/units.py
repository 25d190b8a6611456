"""Runs a command with the capabilities that an installed agent has. Tests and labs otherwise have all of root's."""

from __future__ import annotations

import re

from steersman_installer.host import FILES


def as_installed_agent(*command: str) -> list[str]:
    unit = (FILES / "steersman-node.service").read_text()
    dropped = " ".join(re.findall(r"^CapabilityBoundingSet=~(.*)", unit, re.MULTILINE)).split()
    names = ",".join(name.replace("CAP_", "-").lower() for name in dropped)
    return ["setpriv", f"--bounding-set={names}", f"--inh-caps={names}", "--no-new-privs", *command]
