"""The settings of a shop that stores its orders in SQLite."""

import sys
from pathlib import Path

if Path("fault").read_text() == "crash" and "gunicorn" in sys.modules:
    raise ImportError("No module named 'payments'")

SECRET_KEY = "not secret"
ALLOWED_HOSTS = ["*"]
ROOT_URLCONF = "shop.urls"
INSTALLED_APPS = ["shop"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "/data/db", "OPTIONS": {"timeout": 60}}}
USE_I18N = False
TIME_ZONE = None
