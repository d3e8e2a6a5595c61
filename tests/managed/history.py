"""What publishers have asked for and were told, and which events a cluster must therefore have."""

import math
import time
from dataclasses import dataclass

TOLERANCE_SECONDS = 0.5


@dataclass(frozen=True)
class Span:
    """A call takes effect at some instant between these times. One without an answer has no end."""

    begin: float
    end: float = math.inf


# A restored cluster has the calls up to its backup's instant, and the original one has all.
ALL_CALLS = Span(math.inf)


class History:
    def __init__(self):
        self.publishes = {}
        self.cancels = {}
        self.last_due = 0

    def begin(self, id, due):
        self.publishes[id] = Span(time.time())
        self.last_due = max(self.last_due, due)

    def confirm(self, id):
        self.publishes[id] = Span(self.publishes[id].begin, time.time())

    def required(self, cut):
        """Returns the ids that a cluster must have, if it has the calls up to an instant within `cut`."""
        published = {id for id, span in self.publishes.items() if span.end < cut.begin}
        return published - {id for id, span in self.cancels.items() if span.begin < cut.end}

    def allowed(self, cut):
        """Returns the ids that such a cluster may have."""
        published = {id for id, span in self.publishes.items() if span.begin < cut.end}
        return published - {id for id, span in self.cancels.items() if span.end < cut.begin}


def assert_not_early(reader, id, due, arrival):
    assert arrival >= due - TOLERANCE_SECONDS, f"{reader}: {id} is {due - arrival:.3f} s early"
