"""The dashboards match the types in Grafana's own npm package, in the series that `steer monitoring install` runs."""

import json
import subprocess

import pytest

from steersman_monitoring.images import GRAFANA_IMAGE, tag
from tests.check.machine import ROOT

pytestmark = pytest.mark.release

TYPES = """
import type { Dashboard } from '@grafana/schema';
// JSON has plain strings where the schema has enums.
type Json<T> = T extends string ? `${T}` : T extends object ? { [K in keyof T]: Json<T[K]> } : T;
"""


def without_interval_settings(fields):
    """Grafana's Python SDK writes these into every variable. Other types of variables ignore them."""
    return {key: value for key, value in fields.items() if key not in ("auto", "auto_min", "auto_count")}


def test_the_dashboards_match_the_schema(tmp_path):
    series = tag(GRAFANA_IMAGE).rpartition(".")[0]  # npm does not have every patch release
    packages = [f"@grafana/schema@{series}", "typescript@5"]
    subprocess.run(["npm", "install", "--prefix", tmp_path, "--no-audit", "--ignore-scripts", *packages], check=True)
    program = TYPES
    for file in ROOT.glob("monitoring/grafana/dashboards/*.json"):
        dashboard = json.loads(file.read_text(), object_hook=without_interval_settings)
        program += f"export const {file.stem.replace('-', '_')}: Json<Dashboard> = {json.dumps(dashboard, indent=1)};\n"
    assert program != TYPES
    (tmp_path / "dashboards.ts").write_text(program)
    options = ["--noEmit", "--strict", "--skipLibCheck", "--module", "nodenext"]
    subprocess.run(["node_modules/.bin/tsc", *options, "dashboards.ts"], cwd=tmp_path, check=True)
