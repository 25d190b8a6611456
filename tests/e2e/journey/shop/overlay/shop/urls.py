"""An order needs every service. Its page names the release of the proxy, of the image and of the settings."""

import os
import threading

from django.conf import settings
from django.http import HttpResponse, JsonResponse
from django.urls import path
from redis import Redis
from shop.flaws import CODE, COMPLAINT, FLAW, query
from shop.models import Order

BOOT_ERROR = 3  # with this exit code of a worker, gunicorn exits too
queue = Redis(settings.REDIS_HOST, socket_timeout=5)


def order(request, row):
    Order.objects.create(item=str(row))
    queue.rpush("orders", row)
    return HttpResponse(f"{row} {request.headers['Part']} {CODE}")


def rows(_request):
    return HttpResponse(" ".join(Order.objects.values_list("item", flat=True)))


def work(_request, since):
    jobs = query("select taken, worker from jobs where taken >= %s", since)
    return JsonResponse({"jobs": jobs, "migrations": query("select image, began, ended from migrations")})


def health(_request):
    if FLAW == "web crashes once it is healthy":
        print(COMPLAINT, flush=True)
        threading.Timer(4, os._exit, [BOOT_ERROR]).start()
    return HttpResponse()


urlpatterns = [
    path("order/<int:row>", order),
    path("rows", rows),
    path("work/<int:since>", work),
    path("health", health),
]
