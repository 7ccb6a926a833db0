from django.core.management import BaseCommand
from shop.models import Order


class Command(BaseCommand):
    def handle(self, **options: object) -> None:
        self.stdout.write(f"{Order.objects.count()} orders so far")
