"""The gRPC examples in Go and Java, and the commands of the gRPC guide, against a test cluster."""

from __future__ import annotations

import base64
import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from steersman.models import ConfigMap, Pod
from steersman.testing import Cluster, local_cluster
from tests.support import toolchains
from tests.support.manual import ROOT, blocks

pytestmark = [
    pytest.mark.release,
    pytest.mark.needs("go", "maven", "buf", "grpcurl"),
    pytest.mark.timeout(1800),  # a test may include a first build
]

EXAMPLES = ROOT / "examples/grpc"
LOG = "a line of the log"
OUTPUT = rf"refused: spec.containers\[0].image: FieldValueRequired\ncreated: hello-\w+\nfinished: Succeeded\n{LOG}\n"


def run(*command: str, **options) -> str:
    result = subprocess.run(command, capture_output=True, text=True, check=False, **options)
    assert result.returncode == 0, result.stdout + result.stderr
    assert "Warning:" not in result.stderr
    return result.stdout


def follow_guide(cluster: Cluster, directory: Path, marker: str, then: str = "") -> str:
    """Save the credentials as the guide does, and run its block that contains `marker`."""
    scripts = [block.text for block in blocks("docs/guides/grpc.md") if block.language == "sh"]
    chosen = [script for script in scripts if "steer kubeconfig" in script or marker in script]
    env = {**cluster.env, "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}
    return run("bash", "-ec", "".join(chosen) + then, cwd=directory, env=env)


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with local_cluster() as cluster:
        cluster.simulate_pods("default", image="busybox", exit_code=0, run_seconds=0.1, log=LOG)
        yield cluster


@pytest.fixture(scope="module")
def go() -> list[str]:
    run("buf", "generate", cwd=EXAMPLES / "go")
    return toolchains.build_go(EXAMPLES / "go")


@pytest.fixture(scope="module")
def java() -> list[str]:
    return toolchains.build_maven(EXAMPLES / "java", "Hello", "proto/steersman")


def test_the_proto_files_pass_buf_lint():
    assert run("buf", "lint", cwd=ROOT / "proto") == ""


@pytest.mark.parametrize("language", ["go", "java"])
def test_the_example_runs_a_pod_and_deletes_it(request, cluster, language):
    output = run(*request.getfixturevalue(language), env=cluster.env)
    assert re.fullmatch(OUTPUT, output), output
    assert not cluster.client.list(Pod, "default")


@pytest.mark.usefixtures("go")
def test_the_go_example_passes_lint():
    toolchains.lint_go(EXAMPLES / "go")


def test_the_converted_key_works_without_bouncy_castle(cluster, java, tmp_path):
    follow_guide(cluster, tmp_path, "openssl pkcs8")
    config = yaml.safe_load(cluster.kubeconfig.read_text())
    config["users"][0]["user"]["client-key-data"] = base64.b64encode((tmp_path / "client.pk8").read_bytes()).decode()
    (tmp_path / "converted").write_text(json.dumps(config))
    *launcher, classpath, main_class = java
    classpath = ":".join(jar for jar in classpath.split(":") if "bouncycastle" not in jar)
    output = run(*launcher, classpath, main_class, env={**cluster.env, "KUBECONFIG": str(tmp_path / "converted")})
    assert re.fullmatch(OUTPUT, output), output


def test_grpcurl_works_without_the_proto_files(cluster, tmp_path):
    grpcurl = 'grpcurl -cacert ca.crt -cert client.crt -key client.key "$SERVER"'
    output = follow_guide(cluster, tmp_path, "grpcurl ", f"{grpcurl} list; {grpcurl} grpc.health.v1.Health/Check")
    assert output.count(f'"uid": "{cluster.client.get(ConfigMap, "hello", "default").metadata.uid}"') == 2
    assert "steersman.v1.Streams\n" in output
    assert '"status": "SERVING"' in output
