"""Dockerfiles for builders that lack a feature. tests/e2e/images/test_images.py builds the result."""

import hashlib
import io
import subprocess
import urllib.request

import pytest

from steersman_cli.images.buildah import BuildError
from steersman_cli.images.building import choice
from steersman_cli.images.dockerfile import files, parser
from steersman_cli.images.dockerfile.features import Tool
from steersman_cli.images.dockerfile.rewriting import InstructionError, Rewriter
from steersman_cli.images.dockerfile.variables import Evaluator
from steersman_cli.images.ignore import Patterns
from steersman_common.images.platforms import Platform

OLD_BUILDAH = Tool("buildah", "buildah", (1, 28))


@pytest.fixture
def context(tmp_path):
    (tmp_path / "context").mkdir()
    return tmp_path / "context"


@pytest.fixture
def warnings():
    return []


@pytest.fixture
def rewrite(tmp_path, context, warnings):
    def rewritten(text, tool=OLD_BUILDAH, platform=None):
        base = {"Env": ["HOME=/home/app"], "WorkingDir": "/base"}
        evaluator = Evaluator(parser.parse(text), {"GIVEN": "x"}, platform or Platform.local(), lambda *_: base)
        sources = files.Context(context, Patterns([]))
        rewriter = Rewriter(tool, evaluator, sources, tmp_path / "generated", warnings.append)
        return "\n".join(rewriter.lines(evaluator.used_stages()))

    return rewritten


def test_what_the_builder_supports_is_left_alone(rewrite):
    text = "FROM a\nRUN echo '<<EOT' $((1 << 2)) \\\n  # comment\n  && cat <<<word\nCOPY --chmod=755 a b\n"
    assert rewrite(text) == text
    modern = "FROM a:$TARGETARCH\nCOPY --link --parents a b\nRUN --network=none <<EOT\ntrue\nEOT\n"
    assert rewrite(modern, Tool("docker", "docker", (29, 0))) == modern


def test_a_script_reaches_the_shell_unchanged_and_later_lines_keep_their_numbers(rewrite):
    script = "cat <<'END'\n# é \\n \\c 100%s '1' \"$x\" `y` \\\n\nEND\nexit 3\n"
    lines = rewrite(f"FROM a\r\nRUN <<-EOT\r\n\t{script}\tEOT\r\nUSER app").split("\n")
    done = subprocess.run(["sh", "-c", lines[1].removeprefix("RUN ")], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (3, "# é \\n \\c 100%s '1' \"$x\" `y` \\\n\n")
    assert lines.index("USER app") == 8


def test_variables_come_from_arguments_parent_stages_and_the_base_image(rewrite, tmp_path):
    result = rewrite(
        'ARG TAG=${TARGETARCH}\nFROM a AS base-arm64\nENV OLD style "value"\nWORKDIR sub\nFROM base-$TAG\nARG GIVEN=no TAG\n'
        "COPY <<EOT /f\n$OLD,$GIVEN,$TAG,$HOME,$UNSET\nEOT\nRUN --mount=type=cache,target=.cache true",
        platform=Platform("linux", "arm64"),
    )
    assert (tmp_path / "generated/line-7/EOT").read_text() == "style value,x,arm64,/home/app,\n"
    assert " base-arm64\n" in result.partition("WORKDIR")[2]
    assert "target=/base/sub/.cache " in result


def test_buildah_gets_the_platform_of_each_stage_and_a_cache_key_for_a_foreign_one(rewrite):
    text = "FROM --platform=$BUILDPLATFORM a AS build\nFROM b\nFROM --platform=$BUILDPLATFORM c"
    assert rewrite(text, platform=Platform("linux", "s390x")).split("\n") == [
        f"FROM --platform={Platform.local()} a AS build",
        "FROM --platform=linux/s390x b",
        "ARG STEERSMAN_linux_s390x=1",
        f"FROM --platform={Platform.local()} c",
    ]


def test_a_changed_file_in_a_bind_mount_changes_the_cache_key(rewrite, context):
    results = []
    for content in ("1", "1", "2"):
        (context / "requirements.txt").write_text(content)
        results.append(rewrite("FROM a\nRUN --mount=target=/src pip install"))
    assert results[0] == results[1] != results[2]


def test_a_writable_bind_mount_gets_a_copy_of_the_users_files(rewrite, tmp_path, context):
    (context / "go.mod").write_text("module app")
    assert "from=steersman-generated,source=line-2-0 make" in rewrite("FROM a\nRUN --mount=target=/src,rw make")
    assert (tmp_path / "generated/line-2-0/go.mod").read_text() == "module app"


def test_patterns_stage_names_and_required_secrets_work_as_in_docker(rewrite):
    lines = rewrite(
        "FROM a AS Build\nFROM b\nCOPY --from=build a b\nRUN --mount=type=secret,id=a,required true\nARG V=v1.2.3\n"
        "ENV A=${V#v} B=${V%.*} C=${V%%.*} D=${V##*.} E=${V//./-} F='${V#v}'"
    ).split("\n")
    assert lines[2:4] == ["COPY --from=Build a b", "RUN --mount=type=secret,id=a,required=true true"]
    assert lines[5] == "ENV A=1.2.3 B=v1.2 C=v1 D=3 E=v1-2-3 F='${V#v}'"


def test_a_download_is_checked(rewrite, tmp_path, monkeypatch):
    class Response(io.BytesIO):
        headers = {"Last-Modified": None}  # noqa: RUF012

    monkeypatch.setattr(urllib.request, "urlopen", lambda *_, **__: Response(b"tool"))
    line = "FROM a\nADD --checksum=sha256:{} --chown=1 https://example.com/v1/tool?x=1 /bin/"
    assert rewrite(line.format(hashlib.sha256(b"tool").hexdigest())).endswith('--chown=1 ["line-2/tool", "/bin/"]')
    assert (tmp_path / "generated/line-2/tool").read_bytes() == b"tool"
    with pytest.raises(InstructionError, match="line 2: digest mismatch"):
        rewrite(line.format("0" * 64))


@pytest.mark.parametrize(
    ("sources", "message"),
    [
        ("http://127.0.0.1/a http://127.0.0.1/b", "one HTTP or HTTPS source"),
        ("http://127.0.0.1:x/a", "cannot download"),
    ],
)
def test_a_faulty_download_is_refused_with_its_line(rewrite, monkeypatch, sources, message):
    monkeypatch.setenv("no_proxy", "*")
    with pytest.raises(InstructionError, match=f"line 2: .*{message}"):
        rewrite(f"FROM a\nADD --checksum=sha256:{'0' * 64} {sources} /bin/")


@pytest.mark.parametrize("source", ["../secret", "link/secret"])
def test_no_file_outside_the_context_is_copied(rewrite, tmp_path, context, source):
    (tmp_path / "secret").touch()
    (context / "link").symlink_to(tmp_path)
    with pytest.raises(InstructionError, match="not in the build context"):
        rewrite(f"FROM a\nCOPY --parents {source} /")


@pytest.mark.parametrize(
    ("instruction", "remedy"),
    [
        ("ADD https://example.com/app.git#main /app", "buildah 1.38 or newer, or Docker 25 or newer"),
        ("COPY --chmod=u+x a b", "write the mode in octal"),
        ("COPY --from=b --parents /*/a /", "select the files in a RUN"),
        ('RUN --mount=type=secret,id=a,env=A ["tool"]', "read the secret from its file"),
    ],
)
def test_what_cannot_be_rewritten_is_refused_with_its_line_unless_its_stage_is_unused(rewrite, instruction, remedy):
    with pytest.raises(InstructionError, match=f"line 3: buildah 1.28 does not support .*{remedy}"):
        rewrite(f"FROM a AS first\n\n{instruction}\nFROM c\nCOPY --from=first / /")
    assert rewrite(f"FROM a\n{instruction}\nFROM c") == "FROM a\n\nFROM c"


def test_a_flag_that_is_dropped_with_an_effect_gets_a_warning(rewrite, warnings):
    assert rewrite("FROM a\nRUN --network=host true\nRUN --network=none true") == "FROM a\nRUN true\nRUN true"
    assert [warning.partition(":")[0] for warning in warnings] == ["line 3"]


@pytest.mark.parametrize(
    ("answers", "chosen"),
    [
        ({"docker buildx": "v0.30", "docker version": "28.2.2", "buildah --version": "1.43.0"}, "docker 28.2"),
        ({"docker buildx": "v0.30", "buildah --version": "1.28.2"}, "buildah 1.28"),  # the daemon is stopped
        ({"docker buildx": "v0.30", "docker version": "20.10.24", "buildah --version": "1.28.2"}, "buildah 1.28"),
        ({"docker version": "28.2.2", "buildah --version": "1.28.2", "podman info": "1.43.1"}, "podman's buildah 1.43"),
    ],
)
def test_the_best_working_builder_is_chosen(monkeypatch, answers, chosen):
    monkeypatch.delenv("STEERSMAN_BUILDER", raising=False)
    monkeypatch.setattr(choice.sys, "platform", "linux")
    monkeypatch.setattr(choice, "_output", lambda *words: answers.get(" ".join(words[:2]), ""))
    assert str(choice.choose(None, print)) == chosen
    if not chosen.startswith("docker"):
        with pytest.raises(BuildError, match="cannot build with docker"):
            choice.choose("docker", print)


def test_a_writable_mount_of_a_stage_is_warned_about(rewrite, warnings):
    assert "from=one,target=/src,rw make" in rewrite("FROM a AS one\nFROM b\nRUN --mount=from=one,target=/src,rw make")
    assert "later instructions see the changes" in warnings[0]
