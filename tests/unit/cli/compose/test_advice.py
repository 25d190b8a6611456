"""An advised command acts on the project that the message is about, in any directory."""

from __future__ import annotations

import pytest

from steersman_cli.compose.releases._advice import compose_command


@pytest.mark.parametrize(
    ("namespace", "start"),
    [("my-shop", "steer compose -p my_shop"), ("staging", "steer -n staging compose -p my_shop")],
)
def test_a_command_names_its_project_before_the_words_for_the_container(namespace: str, start: str) -> None:
    assert compose_command("my_shop", namespace, "exec {} ls", "web") == f"{start} exec web ls"
