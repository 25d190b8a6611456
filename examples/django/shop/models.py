"""The shop's table."""

from django.db import models


class Order(models.Model):
    item = models.TextField()
    is_shipped = models.BooleanField(default=False)

    def __str__(self) -> str:
        return self.item
