"""A project's name, as found without docker-compose, compared with the name that docker-compose gives it."""

from pathlib import Path

import pytest

from steersman_cli.compose.loading import naming, project

SERVICES = "services:\n  web:\n    image: x\n    environment:\n      name: inner\n"
NAMED = f"name: declared\n{SERVICES}"

# The files beside compose.yaml, the variables and the options, and whether docker-compose is needed.
CASES = {
    "directory": ({}, {}, {}, False),
    "key": ({"compose.yaml": NAMED}, {}, {}, False),
    "json": ({"compose.yaml": '{"services": {"web": {"image": "x"}}, "name": "declared"}'}, {}, {}, False),
    "override": ({"compose.yaml": NAMED, "compose.override.yaml": "name: 'later'"}, {}, {}, False),
    "second document": ({"compose.yaml": f"{NAMED}---\nname: later\n"}, {}, {}, False),
    "option": ({"compose.yaml": NAMED}, {"COMPOSE_PROJECT_NAME": "shell"}, {"name": "option"}, False),
    "variable": ({".env": "COMPOSE_PROJECT_NAME=file"}, {"COMPOSE_PROJECT_NAME": "shell"}, {}, False),
    ".env": ({"compose.yaml": NAMED, ".env": 'A=b\nCOMPOSE_PROJECT_NAME="file"\n'}, {}, {}, False),
    "--env-file": ({".env": "COMPOSE_PROJECT_NAME=file", "other": "A=b"}, {}, {"env_files": [Path("other")]}, False),
    "--file": ({"sub/c.yaml": SERVICES}, {}, {"files": [Path("sub/c.yaml")]}, False),
    "--file with its .env": (
        {"sub/c.yaml": SERVICES, "sub/.env": "COMPOSE_PROJECT_NAME=inner"},
        {},
        {"files": [Path("sub/c.yaml")]},
        False,
    ),
    "--file with another .env": (
        {"sub/c.yaml": SERVICES, ".env": "COMPOSE_PROJECT_NAME=outer"},
        {},
        {"files": [Path("sub/c.yaml")]},
        True,
    ),
    "file in a variable": ({"sub/c.yaml": SERVICES}, {"COMPOSE_FILE": "sub/c.yaml"}, {}, False),
    "file in a variable with its .env": (
        {"sub/c.yaml": SERVICES, "sub/.env": "COMPOSE_PROJECT_NAME=inner"},
        {"COMPOSE_FILE": "sub/c.yaml"},
        {},
        False,
    ),
    "interpolated": ({"compose.yaml": f"name: ${{STAGE:-shop}}\n{SERVICES}"}, {}, {}, True),
    "interpolated .env": ({".env": "A=b\nCOMPOSE_PROJECT_NAME=$A"}, {}, {}, True),
    "alias": ({"compose.yaml": f"x-name: &n shop\nname: *n\n{SERVICES}"}, {}, {}, True),
    "other file in .env": ({".env": "COMPOSE_FILE=c.yaml", "c.yaml": NAMED}, {}, {}, True),
}


@pytest.fixture
def directory(tmp_path, monkeypatch):
    directory = tmp_path / "_My Shop.2"
    (directory / "sub").mkdir(parents=True)
    (directory / "compose.yaml").write_text(SERVICES)
    monkeypatch.chdir(directory)
    return directory


@pytest.mark.sample(5)
@pytest.mark.parametrize(("files", "variables", "options", "is_unclear"), CASES.values(), ids=CASES)
def test_the_name_is_that_of_docker_compose_or_unknown(directory, monkeypatch, files, variables, options, is_unclear):
    for name, text in files.items():
        (directory / name).write_text(text)
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    options = {"files": (), "name": "", "env_files": ()} | options
    assert naming.literal_name(**options) == (None if is_unclear else project.load(**options).name)


def test_a_directory_that_was_entered_through_a_link_is_left_to_docker_compose(directory, monkeypatch):
    link = directory.with_name("current")
    link.symlink_to(directory)
    monkeypatch.setenv("PWD", str(link))
    assert naming.literal_name((), "", ()) is None


def test_the_name_needs_no_variable_of_the_services(directory):
    (directory / "compose.yaml").write_text("services: {web: {image: '${TAG:?}', env_file: missing}}")
    assert naming.literal_name((), "", ()) == "myshop2"


def test_a_file_that_an_env_file_chooses_is_left_to_docker_compose(directory):
    assert naming.literal_words((), ()) == {"services", "web", "image", "x", "environment", "name", "inner"}
    (directory / ".env").write_text("COMPOSE_FILE=sub/c.yaml")
    assert naming.literal_words((), ()) is None
