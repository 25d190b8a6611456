from __future__ import annotations

from steersman_net.services.neighbours import REPLY, REQUEST, holder, message

MAC = bytes.fromhex("021d00000001")


def test_an_announcement_names_the_owner_of_the_address() -> None:
    frame = message(REPLY, MAC, "192.0.2.7", "192.0.2.7")
    assert frame.hex() == (
        "ffffffffffff" "021d00000001" "0806" "0001" "0800" "06" "04" "0002"
        "021d00000001" "c0000207" "000000000000" "c0000207"
    )  # fmt: skip
    assert holder(frame) == ("192.0.2.7", MAC)


def test_a_question_claims_nothing_and_what_is_no_arp_neither() -> None:
    assert holder(message(REQUEST, MAC, "0.0.0.0", "192.0.2.7"))[0] == "0.0.0.0"
    assert holder(b"\xff" * 60) == ("", b"")
    assert holder(b"") == ("", b"")
