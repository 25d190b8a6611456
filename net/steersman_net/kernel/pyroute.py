"""The parts of pyroute2 that the network uses. Import them from here.

pyroute2's `__init__` imports the whole library, including a database on SQLite, wireless tools and a 9P server. That
costs an agent 6 MB. So the package is registered without running its `__init__`, which runs only if somebody asks for
one of the names that it defines.
"""
# ruff: noqa: E402

from __future__ import annotations

import importlib.util
import logging
import sys
from typing import Any


def _defer_init(name: str) -> None:
    spec = importlib.util.find_spec(name) if name not in sys.modules else None
    if spec is None or spec.loader is None:
        return
    package, loader = importlib.util.module_from_spec(spec), spec.loader

    def run_init(attribute: str) -> Any:
        if importlib.util.find_spec(f"{name}.{attribute}") is not None:
            raise AttributeError(attribute)  # `from package import submodule` then imports only the submodule
        del vars(package)["__getattr__"]
        loader.exec_module(package)
        return getattr(package, attribute)

    vars(package)["__getattr__"] = run_init
    sys.modules[name] = package


_defer_init("pyroute2")
logging.getLogger("pyroute2").setLevel(logging.INFO)  # its debug lines hold every message whole

from pyroute2.iproute.linux import IPRoute
from pyroute2.netlink.exceptions import NetlinkError
from pyroute2.netlink.generic import GenericNetlinkSocket
from pyroute2.netlink.generic.wireguard import WireGuard

__all__ = ["GenericNetlinkSocket", "IPRoute", "NetlinkError", "WireGuard"]
