"""What this release is, and what is wrong with it. The names of the flaws are those of `releases.Flaw`."""

import os
import time
from pathlib import Path

from django.db import connection

IMAGE = int(Path("shop/image").read_text())
FLAW = Path("shop/flaw").read_text()
CODE = f"image={IMAGE} settings={os.environ['SETTINGS']}"
COMPLAINT = f"release {IMAGE} has a flaw"


def query(statement, *parameters):
    with connection.cursor() as cursor:
        cursor.execute(statement, parameters)
        return cursor.fetchall() if cursor.description else []


def crash_if(flaw):
    if flaw == FLAW:
        raise SystemExit(COMPLAINT)


def migrate(seconds):
    query("create table if not exists migrations (image int, began float, ended float)")
    query("create table if not exists jobs (taken float, worker text)")
    query("insert into migrations values (%s, %s)", IMAGE, time.time())
    time.sleep(seconds)
    query("update migrations set ended = %s where image = %s", time.time(), IMAGE)
    crash_if("migration fails")
