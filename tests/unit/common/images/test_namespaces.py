import pytest

from steersman_common.images.namespaces import namespace_of, qualified, unqualified
from steersman_common.images.reference import ImageNameError, parse


@pytest.mark.parametrize(
    "text", ["web", "acme/web:1", "localhost:5000/a/b:1", "a__1/b", f"ghcr.io/a@sha256:{'0' * 64}"]
)
def test_a_qualified_name_is_a_reference_that_keeps_the_name_and_the_namespace(text):
    stored = parse(str(qualified(parse(text), "shop")))
    assert (namespace_of(stored), unqualified(stored)) == ("shop", parse(text))


def test_the_short_form_that_docker_users_type_is_normalised():
    assert unqualified(parse("shop.ns.steersman.internal/web:1")) == parse("web:1")


def test_a_name_cannot_contain_a_second_namespace():
    with pytest.raises(ImageNameError, match="two namespaces"):
        unqualified(parse("shop.ns.steersman.internal/bank.ns.steersman.internal/web"))
