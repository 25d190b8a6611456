"""Fuzzes one of our parsers with atheris (`pip install atheris`), and prints each new kind of fault with its input.

    python -m tests.integration.fuzz.guided cel -max_total_time=60

The parsers are those of tests/integration/fuzz/parsers.py. Further arguments go to libFuzzer. The first fault ends the
run, unless --keep-going is given.
"""

import sys
import tempfile
import traceback

import atheris

with atheris.instrument_imports(
    include=[
        "steersman_control.cel",
        "steersman_control.cron",
        "steersman_control.ingress",
        "steersman_control.api.rest",
        "steersman_control.registry.custom",
        "steersman",
    ]
):
    from tests.integration.fuzz import parsers

KEEP_GOING = "--keep-going"


def main() -> None:
    names = [*parsers.OF_TEXT, *parsers.OF_BYTES]
    if len(sys.argv) < 2 or sys.argv[1] not in names:
        sys.exit(
            f"usage: python -m tests.integration.fuzz.guided {'|'.join(names)} [{KEEP_GOING}] [libFuzzer's options]"
        )
    name, options = sys.argv[1], [word for word in sys.argv[2:] if word != KEEP_GOING]
    seen = set()

    def attempt(data: bytes) -> None:
        try:
            if name in parsers.OF_BYTES:
                parsers.OF_BYTES[name](data)
            else:
                parsers.OF_TEXT[name](data.decode(errors="ignore"))
        except Exception as error:
            if KEEP_GOING not in sys.argv:
                raise
            place = traceback.extract_tb(error.__traceback__)[-1]
            if (place.filename, place.lineno) not in seen:
                seen.add((place.filename, place.lineno))
                print(f"FAULT {place.filename}:{place.lineno}: {error!r:.200} for {data!r:.300}", flush=True)

    with tempfile.NamedTemporaryFile("w") as dictionary:
        for word in (*parsers.WORDS.get(name, ()), *parsers.NUMBERS):
            if len(word.encode()) < 64:  # the longest that libFuzzer takes
                print('"' + "".join(f"\\x{byte:02x}" for byte in word.encode()) + '"', file=dictionary, flush=True)
        atheris.Setup([sys.argv[0], f"-dict={dictionary.name}", "-timeout=20", "-len_control=5", *options], attempt)
        atheris.Fuzz()


if __name__ == "__main__":
    main()
