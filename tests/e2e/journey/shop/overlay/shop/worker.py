"""Notes which release has taken each job. It outlives the database's restarts, so that only a flaw makes it exit."""

import signal
import threading
import time

from django.conf import settings
from django.db import Error, connection
from redis import Redis, RedisError
from shop.flaws import CODE, crash_if, query

stopping = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())
crash_if("worker crashes")
queue = Redis(settings.REDIS_HOST, socket_timeout=5)
while not stopping.is_set():
    try:
        if queue.blpop(["orders"], timeout=1):
            query("insert into jobs values (%s, %s)", time.time(), CODE)
    except (Error, RedisError) as error:
        print(error, flush=True)
        connection.close()
        stopping.wait(1)
