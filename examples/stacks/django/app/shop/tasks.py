from celery import Celery
from django.apps import apps

app = Celery("shop", broker="redis://redis")


@app.task
def confirm(name: str) -> None:
    apps.get_model("shop.Order").objects.filter(name=name).update(confirmed=True)
