"""A shop on PostgreSQL. Run `migrate --run-syncdb`, and then `runserver` and `chronon_worker`."""

import os

from django.core.management import execute_from_command_line

if __name__ == "__main__":
    os.environ.setdefault("DJANGO_SETTINGS_MODULE", "shop.settings")
    execute_from_command_line()
