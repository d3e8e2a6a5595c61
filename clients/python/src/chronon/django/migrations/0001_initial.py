from django.db import migrations, models


class Migration(migrations.Migration):
    initial = True

    operations = (
        migrations.CreateModel(
            name="OutboxCall",
            fields=[
                (
                    "id",
                    models.BigAutoField(
                        auto_created=True, primary_key=True, serialize=False, verbose_name="ID"
                    ),
                ),
                ("topic", models.CharField(max_length=255)),
                ("call_id", models.CharField(max_length=128)),
                ("event", models.TextField()),
                ("error", models.TextField(null=True)),
            ],
            options={"db_table": "chronon_outbox"},
        ),
    )
