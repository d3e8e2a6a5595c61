from decimal import Decimal, InvalidOperation

from asgiref.sync import sync_to_async
from django.db import connection
from django.tasks import task


@task(takes_context=True)
def total(context, price: Decimal, count: int) -> tuple[Decimal, int]:
    return price * count, context.attempt


@task(max_attempts=1)
def fail():
    raise InvalidOperation("no price")


@task(max_attempts=1)
def query(statement: str):
    with connection.cursor() as cursor:
        cursor.execute(statement)
        return cursor.fetchone()[0]


@task(max_attempts=1)
async def query_async(statement: str):
    return await sync_to_async(query.call)(statement)
