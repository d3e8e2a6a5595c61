from django.apps import AppConfig
from django.utils.module_loading import autodiscover_modules


class ChrononConfig(AppConfig):
    name = "chronon.django"
    label = "chronon"
    verbose_name = "Chronon"
    default_auto_field = "django.db.models.BigAutoField"

    def ready(self) -> None:
        autodiscover_modules("tasks")
