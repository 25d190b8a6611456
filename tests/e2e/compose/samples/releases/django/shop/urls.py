"""Each release needs the column that its migration adds."""

from pathlib import Path

from django.db import connection
from django.http import HttpResponse
from django.urls import path

RELEASE = Path("release").read_text()


def order(request):
    if request.method == "POST":
        connection.cursor().execute(
            f"INSERT INTO orders (name, since_{RELEASE}) VALUES (%s, 1)", [request.body.decode()]
        )
    return HttpResponse(f"image {RELEASE}, config {Path('/banner').read_text()}")


def orders(_request):
    return HttpResponse(" ".join(name for (name,) in connection.cursor().execute("SELECT name FROM orders")))


def health(_request):
    return HttpResponse(status=500 if Path("fault").read_text() == "unhealthy" else 200)


urlpatterns = [path("", order), path("orders", orders), path("health", health)]
