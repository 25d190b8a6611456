import threading

from django.core.wsgi import get_wsgi_application
from shop.flaws import COMPLAINT, FLAW

if FLAW == "web crashes":
    raise ImportError(COMPLAINT)
if FLAW == "web hangs":
    threading.Event().wait()
application = get_wsgi_application()
