import pytest

from steersman_common.images.reference import parse


@pytest.mark.parametrize(
    ("text", "familiar"),
    [
        ("web", "web:latest"),
        ("docker.io/library/web:v1", "web:v1"),
        ("docker.io/team/web:v1", "team/web:v1"),
        ("registry.example.com/web:v1", "registry.example.com/web:v1"),
        ("docker.io/library/a/b:v1", "library/a/b:v1"),
    ],
)
def test_names_are_shown_as_people_write_them(text, familiar):
    assert parse(text).familiar == familiar
    assert parse(familiar) == parse(text)
