ALLOWED_HOSTS = ["127.0.0.1"]
ROOT_URLCONF = "shop.urls"
INSTALLED_APPS = ["chronon.django", "shop"]
# PGHOST, PGPORT and PGUSER name the server, and CHRONON_URL the nodes.
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": "shop"}}
TASKS = {"default": {"BACKEND": "chronon.django.Backend", "OPTIONS": {"backoff": "1s", "lease": "5s"}}}
