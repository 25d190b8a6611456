"""Runs `helm` and `steer package` with the same arguments, and compares the results. scripts/compare-helm starts it.

Templates are compared byte for byte. Releases are compared after each command, by their stored revisions and by the
objects in their namespace.
"""

from __future__ import annotations

import argparse
import base64
import difflib
import gzip
import json
import os
import random
import shlex
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import yaml
from click.testing import CliRunner

from steersman.sync import Client
from steersman_cli.main import steer

HERE = Path(__file__).parent  # the commands run here, so that recorded arguments have relative paths
SAMPLE = "charts/sample"
RECORDED = HERE / "recorded.json"
RECORDED_TEMPLATES = 40
FAILED = "(failed)"

KEYS = (
    *("size", "name", "new", "a.b.c", r"a.x\.y", "limits.memory", "limits", "cache.size", "cache.enabled", "é"),
    *("hosts[0].name", "hosts[1].port", "hosts[3].port", "hosts[0]", "grid[0][1]", "grid[1][0].x", "ports[2]"),
    *("global.shards", "global.ids[0]", "cache.global.shards"),
)
SCALARS = (
    "1",
    "0",
    "007",
    "-5",
    "1234567",
    "1.5",
    "true",
    "False",
    "null",
    "web",
    r"a\,b",
    "a=b",
    "{1,x,2000000}",
    "{}",
)
JSON_VALUES = ("1", "3000000", "null", '"a,b"', '[1, {"k": 2}]', '{"k": {"l": true}}', "")
FILES = ("values/hosts.yaml", "values/documents.yaml", "values/documents.yaml,values/hosts.yaml")
TEMPLATE_FLAGS = (
    *("--include-crds", "--no-hooks", "--skip-tests", "--is-upgrade", "--skip-schema-validation"),
    *("--kube-version=1.30.2", "--kube-version=1.20", "--api-versions=a/v1,example.com/v1"),
    *("--show-only=templates/values.yaml", "--show-only=templates/*.yaml", "--show-only=charts/*/templates/*"),
)
# Both tools get these in turn. CHART stands for the sample, without its CRD.
RELEASE_SAMPLE = (
    "upgrade --install one CHART --set hosts[0].name=x --set hosts[0].port=1000000",
    "upgrade one CHART --reuse-values --set cache.enabled=false --history-max 2 --labels team=a",
    "uninstall one --keep-history",
    "upgrade --install one CHART -f values/documents.yaml --no-hooks",
    "install two CHART --set name=1",
)
RELEASE_COMMANDS = {
    "install one CHART": ("--replace", "--server-side=false", "--description=first", "--take-ownership", "--atomic"),
    "upgrade one CHART": ("--reuse-values", "--reset-values", "--reset-then-reuse-values", "--history-max=3", "--wait"),
    "upgrade --install one CHART": ("--labels=team=a", "--force-conflicts", "--reuse-values", "--wait=legacy"),
    "rollback one": ("1", "--history-max=2", "--cleanup-on-fail", "--dry-run=server"),
    "uninstall one": ("--keep-history", "--keep-history", "--ignore-not-found", "--dry-run"),
}


def value_flags(rng: random.Random, keys: Sequence[str] = KEYS) -> list[str]:
    """A random combination of the flags that give values."""
    choices = {"--set": SCALARS, "--set-string": SCALARS, "--set-json": JSON_VALUES, "--set-file": FILES[:2]}
    words = []
    for flag in rng.choices(("-f", "--set", "--set", "--set", "--set-literal", *choices), k=rng.randint(1, 4)):
        assignments = [
            f"{key}={rng.choice(choices.get(flag, SCALARS))}" for key in rng.choices(keys, k=rng.randint(1, 2))
        ]
        words += [flag, rng.choice(FILES) if flag == "-f" else ",".join(assignments)]
    return words


def template_cases(chart: str, count: int) -> Iterator[list[str]]:
    """Arguments for `template`: the chart's defaults, its own test values, and `count` generated combinations."""
    rng = random.Random(Path(chart).name)
    base = ["template", "one", chart]
    yield base
    yield [*base, "--include-crds"]
    for file in sorted((HERE / chart).glob("ci/*.yaml"))[:count]:
        yield [*base, "-f", str(file)]
    for _ in range(count):
        values = value_flags(rng) if chart == SAMPLE else _overrides(rng, HERE / chart / "values.yaml")
        flags = TEMPLATE_FLAGS if chart == SAMPLE else TEMPLATE_FLAGS[:-2]
        yield [*base, *values, *rng.sample(flags, rng.randint(0, 2))]


def _overrides(rng: random.Random, file: Path) -> list[str]:
    """`--set` flags that flip some of a chart's booleans and enlarge some of its numbers."""

    def assignments(node: Any, key: str) -> Iterator[str]:
        if isinstance(node, dict):
            for name, child in node.items():
                yield from assignments(child, f"{key}.{name}" if key else name) if "." not in str(name) else ()
        elif isinstance(node, int):
            yield f"{key}={not node if isinstance(node, bool) else node + 1_000_000}"

    candidates = list(assignments(yaml.safe_load(file.read_bytes()), "")) if file.exists() else []
    return [f"--set={assignment}" for assignment in rng.sample(candidates, min(4, len(candidates)))]


def release_cases(count: int) -> Iterator[str]:
    rng = random.Random(count)
    for command in rng.choices(list(RELEASE_COMMANDS), weights=(1, 3, 3, 2, 1), k=count):
        flags = rng.sample((*RELEASE_COMMANDS[command], "--no-hooks"), rng.randint(0, 2))
        yield shlex.join([*command.split(), *flags, *(value_flags(rng) if "CHART" in command else ())])


def release_arguments(command: str, namespace: str) -> list[str]:
    words = [[str(HERE / SAMPLE), "--skip-crds"] if word == "CHART" else [word] for word in shlex.split(command)]
    return [word.replace("values/", f"{HERE}/values/") for group in words for word in group] + ["-n", namespace]


def steer_template(arguments: Sequence[str]) -> str:
    """What `steer package` prints, without the cost of a new process. The working directory must be HERE."""
    result = CliRunner().invoke(steer, ["-n", "default", "package", *arguments], catch_exceptions=False)
    return FAILED if result.exit_code else result.stdout_bytes.decode()


def release_state(client: Client, namespace: str) -> dict[str, Any]:
    """The revisions and objects in a namespace, without times and without the namespace's name."""
    revisions = {}
    for secret in client.list("v1/Secret", namespace=namespace):
        release = json.loads(gzip.decompress(base64.b64decode(base64.b64decode(secret["data"]["release"]))))
        revisions[secret["metadata"]["name"]] = {
            **{key: release.get(key) for key in ("config", "manifest", "apply_method")},
            **{key: release["info"].get(key) for key in ("status", "description", "notes")},
            "hooks": [(hook["name"], hook["last_run"]["phase"]) for hook in release["hooks"]],
            "labels": {key: value for key, value in secret["metadata"]["labels"].items() if not key.endswith("At")},
        }
    objects = {
        config_map["metadata"]["name"]: {
            "data": config_map.get("data"),
            "managers": [entry["manager"] for entry in config_map["metadata"].get("managedFields", ())],
        }
        for config_map in client.list("v1/ConfigMap", namespace=namespace)
        if config_map["metadata"]["name"] != "kube-root-ca.crt"
    }
    return dict(json.loads(json.dumps({"revisions": revisions, "objects": objects}).replace(namespace, "NAMESPACE")))


def _output(*command: str) -> str:
    done = subprocess.run(command, capture_output=True, check=False, stdin=subprocess.DEVNULL)
    return FAILED if done.returncode else done.stdout.decode()


def _release_states(program: Sequence[str], commands: Sequence[str]) -> Iterator[dict[str, Any]]:
    with Client.connect() as client:
        namespace = f"compare-{os.urandom(4).hex()}"
        client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}})
        try:
            for command in commands:
                failed = _output(*program, *release_arguments(command, namespace)) == FAILED
                yield {"failed": failed, **release_state(client, namespace)}
        finally:
            client.delete("v1/Namespace", namespace)


def _differences(expected: str, actual: str, again: Callable[[], str]) -> list[str]:
    """The differing lines, except those that also differ between runs of Helm, such as generated passwords."""
    theirs, ours = expected.splitlines(keepends=True), actual.splitlines(keepends=True)
    if theirs != ours and len(theirs) == len(ours):
        runs = zip(theirs, ours, again().splitlines(keepends=True), strict=False)
        ours = [line if line != repeated else our_line for line, our_line, repeated in runs]
    return list(difflib.unified_diff(theirs, ours, "helm", "steer", n=0))


def _report(arguments: str, differences: Sequence[str]) -> bool:
    if differences:
        print(f"DIFFERENT: {arguments}\n{''.join(line[:300].rstrip() + chr(10) for line in differences[:12])}")
    return bool(differences)


def _compare_templates(helm: str, charts: Sequence[str], count: int) -> int:
    different = total = refused = 0
    rendered = set()
    for chart in charts:
        for arguments in template_cases(chart, count):
            command = (helm, *arguments, "-n", "default")
            expected = _output(*command)
            differences = _differences(expected, steer_template(arguments), partial(_output, *command))
            different += _report(shlex.join(arguments), differences)
            total, refused = total + 1, refused + (expected == FAILED)
            rendered |= {chart} if expected != FAILED else set()
    print(
        f"templates: {different} of {total} differ; Helm refused {refused}, and rendered {len(rendered)} of {len(charts)} charts"
    )
    return different


def _compare_releases(helm: str, commands: Sequence[str]) -> int:
    ours = _release_states((str(Path(sys.executable).with_name("steer")), "package"), commands)
    different = 0
    for command, *states in zip(commands, _release_states((helm,), commands), ours, strict=True):
        expected, actual = (json.dumps(state, indent=1, sort_keys=True).splitlines() for state in states)
        different += _report(command, list(difflib.unified_diff(expected, actual, "helm", "steer", n=1)))
    print(f"releases: the state differs after {different} of {len(commands)} commands")
    return different


def _record(helm: str) -> None:
    cases = template_cases(SAMPLE, RECORDED_TEMPLATES)
    recorded = {
        "helm": _output(helm, "version", "--template={{.Version}}").partition("+")[0],
        "templates": {shlex.join(arguments): _output(helm, *arguments, "-n", "default") for arguments in cases},
        "releases": list(_release_states((helm,), RELEASE_SAMPLE)),
    }
    RECORDED.write_text(json.dumps(recorded, indent=1) + "\n")


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/compare-helm", description=__doc__)
    parser.add_argument("directory", nargs="?", type=Path, help="a directory with charts (default: the sample)")
    parser.add_argument("--helm", default="helm", help="the helm program, version 4")
    parser.add_argument("--combinations", type=int, default=5, help="generated sets of flags for each chart")
    parser.add_argument("--releases", type=int, default=0, help="generated commands to run in the current cluster")
    parser.add_argument("--record", action="store_true", help="record Helm's results for ./check; needs a cluster")
    options = parser.parse_args()
    files = sorted(options.directory.resolve().glob("*/Chart.yaml")) if options.directory else []
    if options.directory and not files:
        parser.error(f"no subdirectory of {options.directory} has a Chart.yaml")
    os.chdir(HERE)
    if options.record:
        _record(options.helm)
        return 0
    different = _compare_templates(options.helm, [str(file.parent) for file in files] or [SAMPLE], options.combinations)
    if options.releases:
        different += _compare_releases(options.helm, [*RELEASE_SAMPLE, *release_cases(options.releases)])
    return 1 if different else 0


if __name__ == "__main__":
    sys.exit(main())
