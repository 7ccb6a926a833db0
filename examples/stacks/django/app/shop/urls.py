from django.conf import settings
from django.http import HttpRequest, HttpResponse, JsonResponse
from django.shortcuts import get_object_or_404
from django.urls import path

from shop.models import Order
from shop.tasks import confirm


def home(request: HttpRequest) -> HttpResponse:
    return JsonResponse({"version": settings.VERSION, "greeting": settings.GREETING})


def orders(request: HttpRequest) -> HttpResponse:
    if request.method != "POST":
        return JsonResponse({"orders": list(Order.objects.values_list("name", flat=True))})
    if not request.POST.get("name"):
        return JsonResponse({"error": "an order needs a name"}, status=400)
    order, _ = Order.objects.get_or_create(name=request.POST["name"])
    confirm.delay(order.name)
    return JsonResponse({"ordered": order.name}, status=201)


def receipt(request: HttpRequest, name: str) -> HttpResponse:
    order = get_object_or_404(Order, name=name, confirmed=True)
    return JsonResponse({"confirmed": order.name})


urlpatterns = [path("", home), path("orders", orders), path("orders/<name>/receipt", receipt)]
