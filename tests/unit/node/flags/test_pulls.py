import click
import pytest

from steersman_node.flags import pulls as pull_flags


def settings(*arguments):
    @click.command()
    @pull_flags.pull_options
    def command(**options):
        return pull_flags.read(**options)

    return command.main(arguments, standalone_mode=False)[0]


def test_a_repeated_mirror_is_a_fallback():
    hosts = settings(
        "--registry-mirror=docker.io=http://first:5000/", "--registry-mirror=docker.io=https://second"
    ).hosts
    assert [endpoint.url for endpoint in hosts.endpoints("docker.io")] == ["http://first:5000/v2", "https://second/v2"]


@pytest.mark.parametrize(
    ("argument", "problem"),
    [
        ("--registry-mirror=docker.io", "is not HOST"),
        ("--image-cache-size=10 gigs", "is not a size"),
        ("--image-cache-size=0", "is not a size"),
        ("--image-credential-provider-config=providers.yaml", "must be used together"),
    ],
)
def test_invalid_options_are_refused(argument, problem):
    with pytest.raises(click.UsageError, match=problem):
        settings(argument)
