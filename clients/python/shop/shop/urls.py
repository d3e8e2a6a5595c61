from uuid import UUID

from django.db import transaction
from django.http import HttpRequest, HttpResponse
from django.urls import path

from .models import Order
from .tasks import invoice


@transaction.atomic
def buy(request: HttpRequest, tenant: str, id: UUID) -> HttpResponse:
    _, is_new = Order.objects.get_or_create(id=id, tenant=tenant)
    if is_new:
        invoice.enqueue(id, request.POST["price"], int(request.POST["count"]))
    return HttpResponse(status=201 if is_new else 200)


urlpatterns = [path("<slug:tenant>/orders/<uuid:id>", buy)]
