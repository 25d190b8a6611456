"""Kubernetes' own end-to-end tests end as expected.yaml says. README.md lists the programs that they need."""

from __future__ import annotations

import os
from pathlib import Path
from unittest import mock

import pytest

from tests.peers.upstream import specs, suite
from tests.support import depth

pytestmark = [pytest.mark.unbounded, pytest.mark.needs("kubernetes-tests"), pytest.mark.timeout(12 * 3600)]


@pytest.mark.parametrize("name", specs.SETS)
def test_every_spec_has_its_expected_outcome(name: str) -> None:
    programs = Path(os.environ["STEERSMAN_KUBERNETES_PROGRAMS"]).resolve()
    selected = specs.select(suite.known_specs(programs), [name], depth.seed())
    with mock.patch.dict(os.environ):  # the lab's set-up extends the PATH
        report = suite.run(programs, selected, depth.seed())
    assert report.has_passed, report.summary()
