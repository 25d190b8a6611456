"""Custom columns and sorting by JSONPath."""

import click
import pytest

from steersman_cli.formats.columns import sorted_by, table_of


def row(name: str, **spec: object) -> dict:
    return {"metadata": {"name": name, "labels": {"app": name}}, "spec": spec}


def test_each_column_has_a_head_and_a_path() -> None:
    pods = [row("a", images=["x", "y"], ready=True), row("b", images=[])]
    rows = table_of("NAME:.metadata.name,IMAGES:.spec.images[*],READY:spec.ready,ALL:{.metadata.labels}", pods)
    assert rows == [
        ["NAME", "IMAGES", "READY", "ALL"],
        ["a", "x,y", "true", "map[app:a]"],
        ["b", "<none>", "<none>", "map[app:b]"],
    ]
    assert table_of("N:.metadata['name','nosuch']", pods, headers=False) == [["a"], ["b"]]


def test_a_column_without_a_path_is_refused() -> None:
    with pytest.raises(click.ClickException, match="expected <header>:<json-path-expr>"):
        table_of("NAME", [])


@pytest.mark.parametrize(
    ("values", "order"),
    [
        (["web-10", "web-9", "db"], ["db", "web-9", "web-10"]),
        (["1Gi", "900Mi", "2000000k"], ["900Mi", "1Gi", "2000000k"]),
        ([10, 9, None], [None, 9, 10]),
        (["2026-01-02T00:00:00Z", "2026-01-01T10:00:00Z"], ["2026-01-01T10:00:00Z", "2026-01-02T00:00:00Z"]),
    ],
)
def test_an_order_is_by_size_where_there_is_one(values: list, order: list) -> None:
    found = sorted_by([row("a", x=value) for value in values], ".spec.x")
    assert [document["spec"]["x"] for document in found] == order


def test_an_order_by_what_nothing_has_is_refused() -> None:
    with pytest.raises(click.ClickException, match=r"couldn't find any field with path \"{.nosuch}\""):
        sorted_by([row("a")], ".nosuch")
