"""Prometheus accepts the configuration that a lab gives it."""

from __future__ import annotations

import subprocess
from pathlib import Path

from steersman_lab import monitoring


def test_prometheus_takes_the_configuration_and_its_rules(tmp_path: Path) -> None:
    for file in ("ca.crt", "prometheus.crt", "prometheus.key"):
        (tmp_path / "prometheus" / "pki").mkdir(parents=True, exist_ok=True)
        (tmp_path / "prometheus" / "pki" / file).touch()
    monitoring.configure(tmp_path)
    file = tmp_path / "prometheus" / "prometheus.yml"
    assert "{{" not in file.read_text()
    done = subprocess.run(["promtool", "check", "config", str(file)], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "4 rule files" in done.stdout
