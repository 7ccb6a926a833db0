"""Routines that give the shop data beside its database: uploaded files, and a queue of reminders."""

from tests.routines import mailbox
from tests.routines.apps import Shop
from tests.routines.shells import Project

_ATTACHMENT_VIEWS = """
from contextlib import suppress
from pathlib import Path

def attachment(request, name):
    if request.method == "POST":
        Path("/uploads", name).write_bytes(request.body)
        return HttpResponse(status=201)
    return HttpResponse(Path("/uploads", get_object_or_404(Order, name=name).name).read_bytes())

def deletion(request, name):
    Order.objects.filter(name=name).delete()
    Path("/uploads", name).unlink(missing_ok=True)
    return HttpResponse()

def attachments(request):
    files = {}
    for file in Path("/uploads").iterdir():
        with suppress(FileNotFoundError):
            files[file.name] = file.read_text()
    return JsonResponse(files)

urlpatterns += [
    path("orders/<name>/attachment", attachment),
    path("orders/<name>/deletion", deletion),
    path("attachments", attachments),
]
"""
_REMINDER_VIEWS = """
import random, time
from redis import Redis

def remind(request):
    due = time.time() + random.choice([5, 24 * 3600])
    Redis("redis").zadd("reminders", {request.POST["name"]: due})
    return HttpResponse(status=201)

def release(request):
    Redis("redis").pipeline().zunionstore("reminders", {"reminders": 0}).zadd(
        "reminders", {request.POST["last"]: 1}
    ).execute()
    return HttpResponse()

urlpatterns += [path("reminders", remind), path("reminders/release", release)]
"""
"""A reminder is due soon or tomorrow, so that at any time some jobs run and others wait."""
_MAILER = f"""
import os, signal, smtplib, time
from redis import Redis, RedisError

stops = []
signal.signal(signal.SIGTERM, lambda *_: stops.append(True))
queue = Redis("redis", decode_responses=True, socket_connect_timeout=2)
while not stops:
    try:
        due = queue.zrangebyscore("reminders", 0, time.time(), start=0, num=1)
        if due and queue.zrem("reminders", due[0]):
            with smtplib.SMTP("{mailbox.ADDRESS}", {mailbox.PORT}, "shop.test") as server:
                server.sendmail("shop@shop.test", os.environ["MAILBOX"], f"Subject: {{due[0]}}\\r\\n\\r\\n")
            continue
    except RedisError as error:
        print(error)
    except OSError as error:
        print(f"cannot send {{due[0]}}: {{error}}")
        queue.zadd("reminders", {{due[0]: time.time() + 30}})
        continue
    time.sleep(0.2)
"""
"""It finishes its job before it stops, so that it neither loses nor repeats one by itself. It tries again later
if the mail server cannot be reached."""


def shop_of(project: Project) -> Shop:
    assert isinstance(project.app, Shop)
    return project.app


def add_attachments(shop: Project) -> None:
    """From here on, each order has a file in the volume `uploads`, and visitors delete some orders with their files.

    So `web` is a service with data."""
    app = shop_of(shop)
    shop.may_restart(*app.own_services)
    shop.may_warn("shop_uploads")
    _add_views(shop, _ATTACHMENT_VIEWS)
    dockerfile = app.directory / "app/Dockerfile"
    shop.lab.laptop.replace(dockerfile, "USER ", "RUN install -d -o nobody /uploads\nUSER ")
    with app.editing() as file:
        file["volumes"]["uploads"] = None
        for service in ("web", "migrate"):
            file["services"][service]["volumes"] = ["uploads:/uploads"]
    shop.deploy()
    app.begin_attachments()


def add_reminders(shop: Project) -> None:
    """From here on, each order has a job in Redis, which `mailer` sends to a mailbox with its stack's name.

    Redis gets its default persistence, with which it saves at most once a minute."""
    app = shop_of(shop)
    shop.may_restart("redis", *app.own_services)
    _add_views(shop, _REMINDER_VIEWS)
    app.write("app/mailer.py", _MAILER)
    with app.editing() as file:
        services = file["services"]
        services["redis"]["command"] = "redis-server --protected-mode no"
        services["mailer"] = services["worker"] | {
            "command": "python mailer.py",
            "environment": {"MAILBOX": f"${{COMPOSE_PROJECT_NAME}}{mailbox.CUSTOMERS}"},
            "volumes": [
                "uploads:/uploads:ro"
            ],  # which keeps it off a server that dies in the middle of a job
        }
    shop.deploy()
    app.own_services = (*app.own_services, "mailer")
    app.sends_reminders = True


def _add_views(shop: Project, code: str) -> None:
    urls = "app/shop/urls.py"
    shop.app.write(urls, shop.lab.laptop.read(shop.directory / urls) + code)
