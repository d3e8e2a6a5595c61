from django.db import models


class Order(models.Model):
    id = models.UUIDField(primary_key=True)
    tenant = models.SlugField()


class Invoice(models.Model):
    order = models.OneToOneField(Order, models.CASCADE)
    total = models.DecimalField(max_digits=12, decimal_places=2)
    day = models.DateField()


class Report(models.Model):
    day = models.DateField(primary_key=True)
    total = models.DecimalField(max_digits=12, decimal_places=2)
    failures = models.IntegerField()
