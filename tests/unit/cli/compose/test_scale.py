"""The work of a conversion grows in proportion to the number of services. Calls are counted, because times vary."""

import cProfile
import pstats

import pytest

from steersman_cli.compose.loading.project import Project
from tests.unit.cli.compose.conftest import converted

SERVICES = 25
MAX_GROWTH = 4.4  # for four times as many services


def pairs(number):
    return {"network_mode": f"service:s{number - 1}"} if number % 2 else {}


def star(number):
    return {"network_mode": "container:shop-s0-1"} if number else {}


def chain(number):
    return {"network_mode": f"service:s{number - 1}"} if number else {}


def own_volume(number):
    return {"volumes": [{"type": "volume", "source": f"v{number}", "target": "/data"}]}


def own_network(number):
    return {"networks": {f"n{number}": {"aliases": [f"a{number}"]}}}


def calls(work, *arguments):
    with cProfile.Profile() as profile:
        work(*arguments)
    return pstats.Stats(profile).total_calls


@pytest.mark.parametrize("service", [pairs, star, chain, own_volume, own_network])
def test_conversion_is_linear(service):
    def convert(count):
        volumes = {f"v{number}": {} for number in range(count)}
        converted({f"s{number}": service(number) for number in range(count)}, volumes=volumes)

    assert calls(convert, 4 * SERVICES) < MAX_GROWTH * calls(convert, SERVICES)


def test_locating_a_key_of_every_service_is_linear(tmp_path):
    def locate(count):
        file = tmp_path / f"{count}.yaml"
        file.write_text("services:\n" + "".join(f"  s{number}: {{image: a}}\n" for number in range(count)))
        project = Project("shop", {}, (file,))
        for number in range(count):
            assert project.line("services", f"s{number}", "image") == f"{count}.yaml:{number + 2}"

    assert calls(locate, 100) < MAX_GROWTH * calls(locate, 25)


def test_a_long_chain_of_dependencies_is_ordered():
    services = {f"s{number}": chain(number) for number in range(2000)}
    assert Project("shop", {"services": services}, ()).with_dependencies(["s1999"]) == tuple(services)
