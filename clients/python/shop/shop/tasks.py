from datetime import date, timedelta
from decimal import Decimal
from uuid import UUID

from chronon import current_delivery, parts
from chronon.django import get_tasks
from django.db.models import Sum
from django.tasks import task

from .models import Invoice, Order, Report


@task(timeout="1m")
def invoice(order: UUID, price: Decimal, count: int) -> None:
    # A call may run twice, and an order has one invoice.
    day = current_delivery().due.date()
    Invoice.objects.get_or_create(order_id=order, defaults={"total": price * count, "day": day})


@task(cron="0 3 * * *")
def nightly() -> None:
    day = current_delivery().due.date() - timedelta(days=1)
    tenants = Order.objects.filter(invoice__day=day).values_list("tenant", flat=True).order_by("tenant")
    sums = [sales.options(flow=tenant).prepare(tenant, day) for tenant in tenants.distinct()]
    get_tasks().fan_out(sums, then=report.prepare(day), id=f"report-{day}")


@task
def sales(tenant: str, day: date) -> Decimal:
    return Invoice.objects.filter(order__tenant=tenant, day=day).aggregate(sum=Sum("total"))["sum"]


@task
def report(day: date) -> None:
    outcomes = parts()
    sums = [part.result for part in outcomes if part.error is None]
    Report(day, total=sum(sums), failures=len(outcomes) - len(sums)).save()
