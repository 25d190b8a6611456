from steersman_common.text.gojson import go_json


def test_the_bytes_are_those_that_kubectl_notes():
    value = {"b": "<&>\u2028😀\x7f\tü\x01\b\f", "a": {}}
    assert go_json(value) == r'{"a":{},"b":"\u003c\u0026\u003e\u2028😀' + "\x7f" + r'\tü\u0001\b\f"}'
