from pathlib import Path

import pytest

from steersman_cli.compose.conversion.convert import convert
from steersman_cli.compose.loading.project import Project, ProjectError, load


@pytest.fixture
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("COMPOSE_FILE", raising=False)
    return tmp_path


def test_files_are_read_as_docker_reads_them(folder):
    (folder / ".env").write_text("TAG=v2\n")
    (folder / "compose.yaml").write_text(
        'services:\n  web:\n    image: web:${TAG}\n    command: ["sh", "-c", "echo $$HOME"]\n'
    )
    (folder / "compose.override.yaml").write_text("services:\n  web:\n    logging: {driver: none}\n")
    project = load()
    assert project.services["web"]["image"] == "web:v2"
    assert project.services["web"]["command"] == ["sh", "-c", "echo $HOME"]
    assert project.line("services", "web", "image") == "compose.yaml:3"
    assert project.line("services", "web", "logging") == "compose.override.yaml:3"
    assert project.line("services", "web", "nowhere") == ""


def test_a_secret_may_be_a_variable_of_the_env_file(folder):
    (folder / "compose.yaml").write_text(
        "services: {a: {image: a, secrets: [p]}}\nsecrets: {p: {environment: DB_PASSWORD}}\n"
    )
    with pytest.raises(ProjectError, match="DB_PASSWORD, which is not set"):
        convert(load(), local=True)
    (folder / ".env").write_text("DB_PASSWORD='open sesame'\n")
    secret = next(one for one in convert(load(), local=True).shared if one["kind"] == "Secret")
    assert secret["data"] == {"content": "b3BlbiBzZXNhbWU="}


@pytest.mark.parametrize(
    ("directory", "env_file", "options"),
    [
        (".", ".env", {}),
        ("sub", ".env", {}),
        ("sub", "sub/.env", {}),
        ("sub", ".env", {"files": [Path("../compose.yaml")]}),
        ("sub", "sub/other.env", {"env_files": [Path("other.env")]}),
    ],
)
def test_a_secret_from_an_env_file_keeps_all_its_lines(folder, monkeypatch, directory, env_file, options):
    key = "-----BEGIN-----\na$b\nZg==\n-----END-----\n"
    (folder / "sub").mkdir()
    (folder / "compose.yaml").write_text(
        "services: {a: {image: a, secrets: [p]}}\nsecrets: {p: {environment: TLS_KEY}}\n"
    )
    (folder / ".env").write_text("TLS_KEY='-----BEGIN-----\nanother key'\n")
    (folder / env_file).write_text(f"TLS_KEY='{key}'\n")
    monkeypatch.chdir(directory)
    assert load(**options).document["secrets"]["p"]["content"] == key


@pytest.mark.parametrize("variable", ["tls.key", "tls-key"])
def test_a_secret_keeps_all_its_lines_whatever_its_variable_is_called(folder, variable):
    services = "services: {a: {image: a, secrets: [p]}}"
    (folder / "compose.yaml").write_text(f"{services}\nsecrets: {{p: {{environment: {variable}}}}}\n")
    (folder / ".env").write_text(f"{variable}='one\ntwo=2'\n")
    assert load().document["secrets"]["p"]["content"] == "one\ntwo=2"


def test_a_config_keeps_all_its_lines_if_the_env_file_names_the_compose_file(folder):
    (folder / "sub").mkdir()
    (folder / ".env").write_text("COMPOSE_FILE=sub/stack.yaml\n")
    (folder / "sub/stack.yaml").write_text("services: {a: {image: a, configs: [c]}}\nconfigs: {c: {environment: C}}\n")
    (folder / "sub/.env").write_text("C='one\ntwo'\n")
    assert load().document["configs"]["c"]["content"] == "one\ntwo"


def test_a_secret_is_read_if_a_service_depends_on_one_of_an_enabled_profile(folder):
    services = "services: {a: {image: a, secrets: [p], depends_on: [b]}, b: {image: b, profiles: [data]}}"
    (folder / "compose.yaml").write_text(f"{services}\nsecrets: {{p: {{environment: P}}}}\n")
    (folder / ".env").write_text("P=one\n")
    assert load(profiles=["data"]).document["secrets"]["p"]["content"] == "one"


def test_a_line_of_another_value_does_not_set_a_secret(folder):
    (folder / "compose.yaml").write_text("services: {a: {image: a, secrets: [p]}}\nsecrets: {p: {environment: P}}\n")
    (folder / ".env").write_text("OTHER='one\nP=two'\n")
    assert "content" not in load().document["secrets"]["p"]


def test_a_bad_file_is_refused_with_its_place(folder):
    (folder / "compose.yaml").write_text("services:\n  web: [\n")
    with pytest.raises(ProjectError, match="yaml"):
        load()


def test_a_project_without_services_is_empty():
    assert Project("x", {"services": None}, ()).services == {}


@pytest.mark.parametrize(
    ("files", "words"),
    [
        ({"compose.yaml": b"services:\n\tweb: !reset {}\n"}, r"compose.yaml: line 2, column 1: a tab"),
        ({"compose.yaml": b"services: {w\xe9b: {image: a}}\n"}, "compose.yaml: it is not UTF-8"),
        ({"web.env": b"# settings\rA=1\r"}, "web.env: line 1 ends with a carriage return"),
        ({".env": b"A=1\nB=2\rC=3\n"}, r"\.env: line 2 ends with a carriage return"),
    ],
)
def test_mistakes_in_the_text_are_explained(folder, files, words):
    valid = {"compose.yaml": b"services: {web: {image: a, env_file: web.env}}", "web.env": b"# caf\xe9\r\nA=1\r\n"}
    for name, data in (valid | files).items():
        (folder / name).write_bytes(data)
    with pytest.raises(ProjectError, match=words):
        load()


def test_keys_from_anchors_and_other_files_have_a_line(folder):
    (folder / "other.yaml").write_text("services:\n  db:\n    image: a\n    pids_limit: 5\n")
    (folder / "compose.yaml").write_text(
        "include: [other.yaml]\nx-a: &a\n  pids_limit: 5\nservices:\n  web: {<<: *a, image: a}\n"
        "  heir:\n    extends: web\n  tool: {image: a, profiles: [tools]}\n"
    )
    project = load()
    lines = [project.line("services", name, "pids_limit") for name in ("db", "web", "heir")]
    assert lines == ["other.yaml:4", "compose.yaml:3", "compose.yaml:7"]
    assert list(project.inactive) == ["tool"]


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("restart: allways", "compose.yaml:4: services.a.restart: 'allways' is not one of no, always"),
        ("enviroment: {A: b}", "compose.yaml:4: unknown key services.a.enviroment"),
    ],
)
def test_a_misspelling_is_refused_with_its_line(folder, line, message):
    (folder / "compose.yaml").write_text(f"services:\n  a:\n    image: a\n    {line}\n")
    with pytest.raises(ProjectError, match=message):
        load()


def test_trailing_spaces_get_a_warning_only_where_they_are_kept(folder, capsys):
    (folder / "raw.env").write_text("A=db  \n")
    (folder / "plain.env").write_text("B=db  \n")
    (folder / "compose.yaml").write_text(
        "services: {a: {image: a, env_file: [plain.env, {path: raw.env, format: raw}]}}"
    )
    assert load().services["a"]["environment"] == {"A": "db  ", "B": "db"}
    (warning,) = capsys.readouterr().err.splitlines()
    assert "raw.env, line 1: the value of A ends with a space" in warning


def test_docker_composes_warnings_about_swarm_are_not_passed_on(folder, capsys):
    (folder / "compose.yaml").write_text(
        "services: {a: {image: 'a$UNSET_TAG', deploy: {mode: global, endpoint_mode: vip, labels: [a=b],"
        "placement: {constraints: [a==b]}},"
        "ports: [{target: 80, mode: host}], configs: [{source: c, mode: 0440}]}}\n"
        "configs: {c: {content: x, labels: [a=b]}}"
    )
    load()
    (warning,) = capsys.readouterr().err.splitlines()
    assert "UNSET_TAG" in warning


UNSET = 'Warning: The "UNSET_TAG" variable is not set. Defaulting to a blank string.'


def test_docker_composes_warnings_are_printed_once_as_ours(folder, capsys, monkeypatch):
    monkeypatch.setenv("COMPOSE_PROGRESS", "json")
    (folder / "compose.yaml").write_text("version: '3'\nservices: {a: {image: a$UNSET_TAG}, b: {image: b$UNSET_TAG}}")
    load()
    lines = sorted(capsys.readouterr().err.splitlines(), key=len)
    assert lines[0] == UNSET
    assert [line.startswith("Warning: ") and "`version` is obsolete" in line for line in lines[1:]] == [True]


def test_docker_composes_warnings_are_not_part_of_its_error(folder, capsys):
    (folder / "compose.yaml").write_text("services: {a: {image: '$UNSET_TAG', user: '$UNSET_TAG'}}")
    with pytest.raises(ProjectError, match=r"\Aservice \"a\" has neither an image"):
        load()
    assert capsys.readouterr().err.splitlines() == [UNSET]
