from django.db import models

from .._tasks.outbox import TABLE


class OutboxCall(models.Model):
    """A call that a transaction has enqueued, and that no worker has relayed yet."""

    topic: "models.CharField[str, str]" = models.CharField(max_length=255)
    call_id: "models.CharField[str, str]" = models.CharField(max_length=128)
    event: "models.TextField[str, str]" = models.TextField()
    error: "models.TextField[str | None, str | None]" = models.TextField(null=True)
    """The reason why a node has refused the call."""

    class Meta:
        db_table = TABLE
