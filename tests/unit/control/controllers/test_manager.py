"""A controller that nobody starts would go unnoticed for a long time."""

from __future__ import annotations

import importlib
import pkgutil

from steersman_control import controllers
from steersman_control.controllers.framework.controller import Controller
from steersman_control.controllers.manager import CONTROLLERS


def test_every_controller_is_started() -> None:
    modules = [
        importlib.import_module(one.name)
        for one in pkgutil.walk_packages(controllers.__path__, "steersman_control.controllers.")
    ]
    defined = {
        f"{module.__name__.removeprefix('steersman_control.controllers.')}:{name}"
        for module in modules
        for name, one in vars(module).items()
        if isinstance(one, type)
        and issubclass(one, Controller)
        and one.__module__ == module.__name__
        and one is not Controller
    }
    assert set(CONTROLLERS) == defined
