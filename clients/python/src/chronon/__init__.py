"""Client for Chronon, a replicated database of scheduled events."""

from ._async.client import AsyncChronon
from ._async.consumer import AsyncConsumer, AsyncDelivery
from ._async.tail import AsyncTail
from ._core.subscription import ConsumeOptions
from ._core.values import Span, Time
from ._sync.client import Chronon
from ._sync.consumer import Consumer, Delivery
from ._sync.tail import Tail
from .errors import (
    AuthenticationError,
    BatchError,
    ChrononError,
    ConflictError,
    InvalidRequestError,
    LeaseLostError,
    NotFoundError,
    NotScheduledError,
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
    "Group",
    "InvalidRequestError",
    "LeaseLostError",
    "NewEvent",
    "NotFoundError",
    "NotScheduledError",
    "PermissionDeniedError",
    "RateLimitError",
    "Receipt",
    "Redrive",
    "Schedule",
    "SignatureError",
    "Span",
    "State",
    "Tail",
    "Time",
    "TlsError",
    "Topic",
    "TopicSettings",
    "UnavailableError",
    "Webhook",
    "generate_secret",
    "verify_webhook",
]
