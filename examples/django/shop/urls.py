"""The shop's pages. A POST orders an item."""

from django.conf import settings
from django.http import HttpRequest, HttpResponse
from django.urls import path
from redis import Redis

from shop.models import Order

TITLE = "Release 1"
queue = Redis(settings.REDIS_HOST, socket_timeout=5)


def orders(request: HttpRequest) -> HttpResponse:
    if request.method == "POST":
        order = Order.objects.create(item=request.POST["item"])
        queue.rpush("orders", order.pk)
    shipped = Order.objects.filter(is_shipped=True).count()
    return HttpResponse(f"{TITLE}: {Order.objects.count()} ordered, {shipped} shipped\n")


def health(_request: HttpRequest) -> HttpResponse:
    return HttpResponse()


urlpatterns = [path("", orders), path("health", health)]
