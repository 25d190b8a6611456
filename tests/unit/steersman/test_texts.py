import pytest

from steersman.texts import decoded


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_text_is_read_in_the_encodings_that_say_what_they_are(encoding):
    assert decoded("name: Größe 😀\r\n".encode(encoding)) == "name: Größe 😀\r\n"


@pytest.mark.parametrize(
    ("data", "message"),
    [
        ("a: 1\nb: Müller".encode("cp1252"), "byte 0xfc in line 2, column 5"),
        ("ä: öü".encode("utf-8-sig") + b"\xeb", "byte 0xeb in line 1, column 6"),
        ("a: 1\nb: 2".encode("utf-16")[:-1], "not UTF-16 text: byte 0x32 in line 2, column 4"),
        ("b: 1".encode("utf-16-le"), "UTF-16 without a byte order mark"),
        (b"\x89PNG\r\n\x1a\n\0", "byte 0x89 in line 1, column 1"),
    ],
)
def test_other_text_is_refused_with_its_position(data, message):
    with pytest.raises(ValueError, match="UTF-8") as refused:
        decoded(data)
    assert message in str(refused.value)
