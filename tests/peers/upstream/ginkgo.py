"""Runs `e2e.test`, and reads its output.

Without a focus, `e2e.test` runs thousands of specs, some of which break nodes. Without a kubeconfig, it looks for a cluster
by itself. Every command here therefore has both, and runs in an offline lab's network namespace or in an empty one.
It gets none of the user's environment, so it finds no proxy, no SSH key and no cloud account.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import tempfile
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from tests.check.machine import ENDS_WITH_PARENT
from tests.peers.upstream.expected import Outcome
from tests.peers.upstream.specs import SERIAL, Spec

SUITE: Final = "Kubernetes e2e suite"  # Ginkgo matches a focus against this text followed by the spec's name
OPTIONS: Final = (
    "--provider=skeleton",
    "--ginkgo.no-color",
    "--ginkgo.silence-skips",
    "--ginkgo.timeout=3h",
    "--node-schedulable-timeout=5m",
    "--minStartupPods=-1",  # do not wait for the pods that other specs have in kube-system
    "--disable-log-dump",
)
SECTION_END: Final = re.compile(r"^-{30}\n", re.MULTILINE)
PASSED: Final = re.compile(r"^• \[[\d.]+ seconds\]$", re.MULTILINE)
FAILED: Final = re.compile(r"^• \[[A-Z]+!?\]", re.MULTILINE)
SKIPPED: Final = re.compile(r"^  \[SKIPPED\] in ", re.MULTILINE)
SUMMARY: Final = re.compile(r"\d+ Passed \| (\d+) Failed \|")
SUITE_FAILED: Final = re.compile(r"^\[\w+Suite\].* \[[A-Z]+!?\] \[", re.MULTILINE)
SET_UP_FAILED: Final = "A BeforeSuite node failed"
FAILURE_LINES: Final = 25


def environment(programs: Path, home: Path) -> dict[str, str]:
    # Each process builds the tree of all specs. Fewer garbage collections make that faster.
    return {"PATH": f"{programs}:/usr/bin:/bin", "HOME": str(home), "TMPDIR": str(home), "GOGC": "400"}


def focus(specs: Sequence[Spec]) -> str:
    """Return a regular expression for Go that matches only the names of these specs."""
    names = "|".join(re.sub(r"[\\.+*?()|\[\]{}^$]", r"\\\g<0>", spec.name) for spec in specs)
    return rf"^{SUITE}\s+(?:{names})\s*$"


def command(programs: Path, specs: Sequence[Spec], namespace: str, kubeconfig: Path) -> list[str]:
    """Return the command that runs these specs. It fails before `e2e.test` starts unless the network namespace exists."""
    return [
        *ENDS_WITH_PARENT,
        *("nsenter", f"--net=/run/netns/{namespace}", "--"),
        str(programs / "e2e.test"),
        f"--kubeconfig={kubeconfig}",
        f"--ginkgo.focus={focus(specs)}",
        "--ginkgo.v",
        *OPTIONS,
    ]


def _ask(programs: Path, *arguments: str) -> str:
    with tempfile.TemporaryDirectory() as home:
        argv = ["unshare", "--net", programs / "e2e.test", f"--kubeconfig={os.devnull}", "--ginkgo.focus=."]
        argv += ["--ginkgo.dry-run", *OPTIONS, *arguments]
        return subprocess.check_output(argv, env=environment(programs, Path(home)), cwd=home, text=True)


def list_images(programs: Path) -> list[str]:
    return sorted(_ask(programs, "--list-images").split())


def list_specs(programs: Path) -> list[Spec]:
    with tempfile.NamedTemporaryFile() as report:
        _ask(programs, f"--ginkgo.json-report={report.name}")
        return specs_in(Path(report.name).read_text())


def specs_in(report: str) -> list[Spec]:
    """Return the specs in Ginkgo's JSON report. Specs with the same name run together, so they count as one."""
    is_serial: dict[str, bool] = {}
    runs: Counter[str] = Counter()
    for entry in json.loads(report)[0]["SpecReports"]:
        if entry["LeafNodeType"] != "It" or entry["State"] == "pending":
            continue
        texts = [*(entry["ContainerHierarchyTexts"] or ()), entry["LeafNodeText"]]
        name = " ".join(filter(None, texts)).strip()
        is_serial[name] = is_serial.get(name) or entry.get("IsSerial") or bool(SERIAL.search(name))
        runs[name] += 1
    return [Spec(name, is_serial[name], runs[name]) for name in sorted(is_serial)]


def ended(specs: Sequence[Spec], output: str) -> dict[Spec, list[str]]:
    """Return the specs that have ended so far, in that order, with one section of the output for each of their runs."""
    sections: dict[Spec, list[str]] = {}
    for section in SECTION_END.split(output)[:-1]:
        title = next((line for line in section.splitlines() if not line.startswith(" ")), "")  # logs are indented
        named = [spec for spec in specs if _is_title_of(spec, title)]
        if named:
            spec = max(named, key=lambda spec: len(spec.name))
            sections[spec] = [*sections.pop(spec, ()), section]
    return {spec: found for spec, found in sections.items() if len(found) >= spec.runs}


def _is_title_of(spec: Spec, title: str) -> bool:
    """A title is the name followed by a list of labels. Unlike the name, it has a space for each empty part."""
    name = " ".join(spec.name.split())
    return " ".join([*title.split(), "["]).startswith(f"{name} [")


def outcome(sections: Sequence[str]) -> Outcome:
    """Return how a spec ended. It has passed or skipped itself only if each of its runs says so."""
    if any(FAILED.search(section) for section in sections):
        return Outcome.FAILED
    if not all(PASSED.search(section) or SKIPPED.search(section) for section in sections):
        return Outcome.BROKEN
    return Outcome.PASSED if any(PASSED.search(section) for section in sections) else Outcome.SKIPPED


def has_ended_well(code: int, output: str) -> bool:
    """Return whether a process reached its summary, and nothing failed but specs."""
    summary = SUMMARY.search(output)
    return summary is not None and not SUITE_FAILED.search(output) and (code == 0 or int(summary[1]) > 0)


def failure(output: str) -> str:
    """Return Ginkgo's description of a failure, or the end of the output if there is none."""
    if description := FAILED.search(output):
        return "\n".join(output[description.start() :].splitlines()[:FAILURE_LINES])
    return "\n".join(output.splitlines()[-FAILURE_LINES:])
