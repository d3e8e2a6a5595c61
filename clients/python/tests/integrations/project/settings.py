INSTALLED_APPS = ["chronon.django", "project"]
# The variables PGHOST, PGPORT and PGUSER name the server. A connection lasts, so that it can break.
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "CONN_MAX_AGE": None}}
TASKS = {"default": {"BACKEND": "chronon.django.Backend", "QUEUES": ["default", "mail"]}}
