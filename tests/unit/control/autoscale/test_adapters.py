"""Adapters are asked by URLs in which a metric's name stays a name."""

from __future__ import annotations

from collections.abc import Sequence

from steersman.selectors import parse
from steersman_control.autoscale.adapters import Adapters


async def test_whatever_a_metric_is_called_it_is_one_part_of_the_path() -> None:
    requests = []

    async def ask(group: str, versions: Sequence[str], path: str) -> tuple[int, bytes]:
        requests.append((group, tuple(versions), path))
        return 200, b'{"items": []}'

    adapters = Adapters(ask)
    assert await adapters.external("shop", "depth?labelSelector=a", parse("queue=mails")) == []
    assert await adapters.of_objects("namespaces/shop/pods/*", "hits per s", parse("app=web"), None) == {}
    assert requests == [
        (
            "external.metrics.k8s.io",
            ("v1beta1",),
            "namespaces/shop/depth%3FlabelSelector%3Da?labelSelector=queue%3Dmails",
        ),
        (
            "custom.metrics.k8s.io",
            ("v1beta2", "v1beta1"),
            "namespaces/shop/pods/*/hits%20per%20s?labelSelector=app%3Dweb",
        ),
    ]
