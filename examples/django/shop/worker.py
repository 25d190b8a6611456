"""Ships the queued orders. On SIGTERM, it finishes the current one and exits."""

import signal
import threading

import django
from django.apps import apps
from django.conf import settings
from redis import Redis


def main() -> None:
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    django.setup()
    orders = apps.get_model("shop", "Order").objects
    queue = Redis(settings.REDIS_HOST, socket_timeout=5)
    while not stopping.is_set():
        if job := queue.blpop(["orders"], timeout=1):
            _, order_id = job
            orders.filter(pk=int(order_id)).update(is_shipped=True)


if __name__ == "__main__":
    main()
