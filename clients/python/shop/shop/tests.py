from decimal import Decimal
from uuid import uuid4

from chronon.django import get_tasks
from chronon.testing import DevNode
from django.test import TestCase

from .models import Report


class Shop(TestCase):
    def test_a_month_has_a_report_for_each_night(self):
        get_tasks().client = self.enterContext(DevNode()).client
        for tenant in ("acme", "acme", "zeta"):
            self.client.post(f"/{tenant}/orders/{uuid4()}", {"price": "19.99", "count": 2})
            get_tasks().advance("10d")
        totals = Report.objects.filter(failures=0).values_list("total", flat=True)
        self.assertEqual(sorted(totals), [0] * 27 + [Decimal("39.98")] * 3)
