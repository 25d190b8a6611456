"""What was renamed works under its old name, and says so."""

from __future__ import annotations

import importlib
import inspect
import sys
from types import ModuleType

import pytest

from steersman.deprecation import renamed, renamed_names, renamed_parameters


class Client:
    def find(self, name, *, limit=10):
        return name, limit

    search = renamed("Client.search", find)

    @renamed_parameters(timeout="timeout_s")
    def wait(self, what, timeout_s=30):
        return what, timeout_s


def test_a_method_is_called_by_its_old_name():
    with pytest.warns(DeprecationWarning, match=r"Client\.search is deprecated: use Client\.find") as caught:
        assert Client().search("web", limit=1) == ("web", 1)
    assert caught[0].filename == __file__, "the warning points at the caller"


def test_a_parameter_is_given_by_its_old_name_or_its_place():
    assert Client().wait("web", 5) == Client().wait("web", timeout_s=5) == ("web", 5)
    with pytest.warns(
        DeprecationWarning, match=r"the parameter timeout of Client\.wait\(\) is deprecated: use timeout_s"
    ):
        assert Client().wait("web", timeout=5) == ("web", 5)
    with pytest.raises(TypeError, match="pass only timeout_s"):
        Client().wait("web", timeout=5, timeout_s=5)
    assert str(inspect.signature(Client.wait)) == "(self, what, timeout_s=30, *, timeout=30)"


def test_a_class_is_imported_by_its_old_name(monkeypatch):
    module = ModuleType("shop")
    module.Basket = Client
    module.__getattr__ = renamed_names("shop", Cart="Basket")
    monkeypatch.setitem(sys.modules, "shop", module)
    with pytest.warns(DeprecationWarning, match=r"shop\.Cart is deprecated: use Basket"):
        from shop import Cart
    assert Cart is Client
    with pytest.raises(AttributeError, match="has no attribute 'Trolley'"):
        module.Trolley  # noqa: B018


def test_a_moved_module_warns_and_keeps_its_released_names(monkeypatch) -> None:
    from steersman_storage.images import cluster_registry

    monkeypatch.delitem(sys.modules, "steersman.images.registry", raising=False)
    with pytest.warns(DeprecationWarning, match=r"use steersman\.images\.cluster_registry instead"):
        old = importlib.import_module("steersman.images.registry")
    assert (old.Registry, old.Held) == (cluster_registry.ClusterRegistry, cluster_registry.StoredImage)
