"""Client for Chronon, a replicated database of scheduled events."""

from ._async.client import AsyncChronon
from ._async.consumer import AsyncConsumer, AsyncDelivery
from ._async.tail import AsyncTail
from ._core.subscription import ConsumeOptions
from ._core.values import Span, Time
from ._sync.client import Chronon
from ._sync.consumer import Consumer, Delivery
from ._sync.tail import Tail
from ._tasks.registry import Tasks
from ._tasks.runner import current_delivery
from ._tasks.task import Task
from .errors import (
    AuthenticationError,
    BatchError,
    ChrononError,
    ConflictError,
    GiveUpError,
    InvalidRequestError,
    LeaseLostError,
    NotFoundError,
    NotScheduledError,
    PartialListError,
    PermissionDeniedError,
    RateLimitError,
    SignatureError,
    TlsError,
    UnavailableError,
)
from .models import (
    Attempt,
    Backfill,
    Breaker,
    Counters,
    DeadLetter,
    DeliveryStatus,
    Endpoint,
    Event,
    EventDetail,
    Group,
    NewEvent,
    PartialList,
    Receipt,
    Redrive,
    Schedule,
    State,
    Topic,
    TopicSettings,
)
from .webhooks import Webhook, generate_secret, verify_webhook

__all__ = [
    "AsyncChronon",
    "AsyncConsumer",
    "AsyncDelivery",
    "AsyncTail",
    "Attempt",
    "AuthenticationError",
    "Backfill",
    "BatchError",
    "Breaker",
    "Chronon",
    "ChrononError",
    "ConflictError",
    "ConsumeOptions",
    "Consumer",
    "Counters",
    "DeadLetter",
    "Delivery",
    "DeliveryStatus",
    "Endpoint",
    "Event",
    "EventDetail",
    "GiveUpError",
    "Group",
    "InvalidRequestError",
    "LeaseLostError",
    "NewEvent",
    "NotFoundError",
    "NotScheduledError",
    "PartialList",
    "PartialListError",
    "PermissionDeniedError",
    "RateLimitError",
    "Receipt",
    "Redrive",
    "Schedule",
    "SignatureError",
    "Span",
    "State",
    "Tail",
    "Task",
    "Tasks",
    "Time",
    "TlsError",
    "Topic",
    "TopicSettings",
    "UnavailableError",
    "Webhook",
    "current_delivery",
    "generate_secret",
    "verify_webhook",
]
