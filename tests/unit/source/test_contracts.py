"""The import contracts see imports by string, and the architecture page shows the same layers."""

import re

import pytest
from importlinter.api import read_configuration

from tests.check.contracts import named_modules
from tests.unit.source.modules import ROOT


@pytest.mark.parametrize(
    ("source", "module"),
    [
        ('await features.load("steersman_control.insight.why")', "steersman_control.insight.why"),
        ('import_module(f"steersman_cli.commands.{name}")', "steersman_cli.commands"),
        ('module_command("steersman_control.simulation.process")', "steersman_control.simulation.process"),
        ('entry_points(group="steersman.doctor")', "steersman_lab.doctor"),
    ],
)
def test_a_string_counts_as_an_import(source: str, module: str) -> None:
    assert module in dict(named_modules(source))


def test_the_name_of_a_logger_is_no_import() -> None:
    assert not list(named_modules('log = logging.getLogger("control.api")'))


@pytest.mark.parametrize(
    ("directory", "package"), [("control", "steersman_control"), ("node", "steersman_node"), ("cli", "steersman_cli")]
)
def test_the_architecture_page_has_the_layers_of_the_contract(directory: str, package: str) -> None:
    contracts = read_configuration(str(ROOT / ".importlinter"))["contracts_options"]
    (layers,) = (contract["layers"] for contract in contracts if contract.get("containers") == [package])
    page = (ROOT / "docs/internals/architecture.md").read_text()
    (diagram,) = re.findall(rf"^{directory} +(main.*(?:\n +─►.*)*)", page, re.MULTILINE)

    assert [row.strip() for row in diagram.split("─►")] == [layer.replace(" : ", ", ") for layer in layers]
