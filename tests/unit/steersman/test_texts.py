import pytest

from steersman.texts import decoded


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_text_is_read_in_the_encodings_that_say_what_they_are(encoding):
    assert decoded("name: Größe 😀\r\n".encode(encoding)) == "name: Größe 😀\r\n"


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (
            "a: 1\nb: Müller".encode("cp1252"),
            'byte 0xfc in line 2, column 5. It looks like Windows-1252, where this is "ü"',
        ),
        ("b: Müller, schön".encode("cp850"), 'DOS code page 850, where this is "ü"'),
        ("b: Привет".encode("cp1251"), 'Windows-1251, where this is "П"'),
        ("b: これはテスト".encode("cp932"), 'Shift-JIS, where this is "こ"'),
        ("ä: öü".encode() + b"\xeb", "line 1, column 6. The rest is valid UTF-8"),
        ("b: 1".encode("utf-16-le"), "UTF-16 without a byte order mark"),
        (b"\x89PNG\r\n\x1a\n\0", "it contains binary data"),
    ],
)
def test_other_text_is_refused_with_what_it_looks_like(data, message):
    with pytest.raises(ValueError, match="UTF-8") as refused:
        decoded(data)
    assert message in str(refused.value)
