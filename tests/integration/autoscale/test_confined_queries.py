"""A generated query reads only its own namespace, and keeps its meaning.

Two real Prometheus servers hold the same recorded series of the namespace `shop`. The second also has series of the
same names in another namespace, and in none. The user's text on the first server must give the same result as the
restricted text on the second. `--seed` and `--scale` select other queries, and more.
"""

from __future__ import annotations

from contextlib import AsyncExitStack

import pytest

from steersman_control.promql.confinement import confine
from steersman_control.promql.literals import QueryError
from tests.integration.autoscale.recorded import NAMES, NOW, PROMETHEUS_3, QUERIES, SEED, Queries, result, serve

pytestmark = pytest.mark.release


def recording(namespaces: dict[str, int]) -> str:
    """Return series in OpenMetrics' format. `namespaces` has a factor for the values of each."""
    lines = []
    for number, name in enumerate(NAMES, 1):
        for namespace, factor in namespaces.items():
            for index, pod in enumerate("ab", 1):
                labels = f'namespace="{namespace}",pod="{pod}",job="j",instance="{pod}"'
                lines += [
                    f"{name}{{{labels}}} {factor * (number + 4 * index) * step} {NOW - 30 * (20 - step)}"
                    for step in range(1, 21)
                ]
    return "\n".join([*lines, "# EOF", ""])


@pytest.mark.parametrize(
    "program", ["prometheus", pytest.param(PROMETHEUS_3, marks=pytest.mark.needs("prometheus3"))], ids=["2", "3"]
)
async def test_restricted_query_equals_the_original_in_a_world_of_its_own(program, tmp_path):
    queries, compared, protected = Queries(SEED), 0, 0
    async with AsyncExitStack() as stack:
        alone = await serve(stack, program, tmp_path / "alone", recording({"shop": 1}))
        shared = await serve(stack, program, tmp_path / "shared", recording({"shop": 1, "bank": 1000, "": 77}))
        for number in range(QUERIES):
            query = queries.vector(number % 4)
            try:
                text = confine(query, "shop").text
            except QueryError:
                continue
            restricted, original = await result(shared, text), await result(alone, query)
            assert restricted == await result(alone, text), (query, text)
            if original is not None and "absent" not in query:  # absent() copies the added matcher into its result
                assert restricted == original, (query, text)
                compared += 1
                protected += original != await result(shared, query)
    assert compared > QUERIES / 4
    assert protected > compared / 2, "most queries would have read the other namespaces"
