"""Templates lead to the values that kubectl finds; what cannot be read is refused in its words."""

import pytest

from steersman_common.text.jsonpath import JsonPathError, Template, relaxed

PODS = {
    "kind": "List",
    "items": [
        {
            "metadata": {"name": "a", "labels": {"app": "web", "example.com/size": "big"}},
            "spec": {"ports": [{"port": 80}, {"port": 443}], "paused": True, "load": 0.5},
        },
        {"metadata": {"name": "b", "labels": {"app": "db"}}, "spec": {"ports": [{"port": 5432}]}},
        {"metadata": {"name": "c"}, "spec": {"ports": []}},
    ],
}


@pytest.mark.parametrize(
    ("template", "text"),
    [
        ("{.kind}", "List"),
        ("{.items[*].metadata.name}", "a b c"),
        ("{.items[0].metadata.name}/{.items[-1].metadata.name}", "a/c"),
        ("{.items[0,2].metadata.name} {.items[1:].metadata.name} {.items[0:3:2].metadata.name}", "a c b c a c"),
        ('{range .items[*]}{.metadata.name}={.spec.ports[*].port}{"\\n"}{end}.', "a=80 443\nb=5432\nc=\n."),
        ("{range .items[*]}{range .spec.ports[*]}{.port};{end}|{end}", "80;443;|5432;||"),
        ('{.items[?(@.metadata.name=="b")].spec.ports[0].port}', "5432"),
        ("{.items[?(@.metadata.name != 'b')].metadata.name}", "a c"),
        ("{.items[*].spec.ports[?(@.port>100)].port}", "443 5432"),
        ("{.items[?(@.spec.paused==true)].metadata.name}", "a"),
        ("{.items[?(@.metadata.labels)].metadata.name}", "a b"),
        (r"{.items[*].metadata.labels.example\.com/size}", "big"),
        ("{.items[*].metadata.labels['example.com/size']}", "big"),
        ("{.items[0].metadata['name','labels']}", 'a {"app":"web","example.com/size":"big"}'),
        ("{.items[0].metadata.labels.*}", "web big"),
        ("{..port}", "80 443 5432"),
        ("{.items[0].spec.ports}{.items[0].spec.paused}{.items[0].spec.load}", '[{"port":80},{"port":443}]true0.5'),
        ("{.nosuch}{.nosuch.deeper[0]}{.items.name}", ""),
        ("{.items[2].spec.ports[0:0]}", ""),
        ("{@.kind}{$.kind}{'x'}{1}", "ListListx1"),
        (".kind\\n", ".kind\\n"),
        ("", ""),
    ],
)
def test_a_template_is_filled(template: str, text: str) -> None:
    assert Template(template).render(PODS) == text


@pytest.mark.parametrize(
    ("template", "why"),
    [
        ("{.items", "unclosed action"),
        ("{.items[0", "unterminated array"),
        ("{.items[x]}", "invalid array index x"),
        ("{items}", "unrecognized identifier items"),
        ("{end}", "not in range, nothing to end"),
        ("{.items[?(@.a<>1)]}", "unrecognized filter operator"),
        ("{.items[9]}", "array index out of bounds: index 9, length 3"),
        ("{.items[2:1]}", "starting index 2 is greater than ending index 1"),
        ("{.kind[0]}", "string is not array or slice"),
        ('{.items[?(@.spec.ports[0].port>"x")]}', "incompatible types for comparison"),
        ("{.items[?(@.spec.ports[*].port==80)]}", "can only compare one element at a time"),
    ],
)
def test_what_cannot_be_read_or_found_is_reported(template: str, why: str) -> None:
    with pytest.raises(JsonPathError, match=why.replace("(", r"\(")):
        Template(template).render(PODS)


@pytest.mark.parametrize("path", [".metadata.name", "metadata.name", "{.metadata.name}", "{metadata.name}"])
def test_a_path_alone_needs_neither_braces_nor_dot(path: str) -> None:
    assert relaxed(path).values({"metadata": {"name": "a"}}) == ["a"]


def test_a_template_where_a_path_belongs_is_refused() -> None:
    with pytest.raises(JsonPathError, match="unexpected path string"):
        relaxed("{.a}{.b}")
