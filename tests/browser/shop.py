"""The background jobs of a web shop, with their usual trouble. Fills a cluster for the screenshots.

ferry-worker shop        runs the jobs
python shop.py SECONDS   enqueues them, like the web application would
"""

import json
import math
import random
import smtplib
import sys
import time
from dataclasses import dataclass
from datetime import timedelta

from ferry_queue import App, Context, NonRetryableError, Retry, group

app = App(queue="mail")
app.declare_queue("webhooks", rate=20)
app.declare_queue("images", max_concurrency=6)
NAMES = ["orders", "billing", "info", "support", "buyer", "office"]


@dataclass
class Order:
    order: int
    customer: str
    cents: int


class CardDeclined(NonRetryableError):
    pass


def work(seconds: float) -> None:
    time.sleep(random.lognormvariate(math.log(seconds), 0.5))


def deliver(to: str) -> None:
    work(0.15)
    if to.endswith(".invalid"):
        raise smtplib.SMTPDataError(550, f"no such mailbox: user {random.randrange(9999)}")


@app.task(retry=Retry(attempts=3, delay=5))
def send_receipt(order: Order) -> None:
    deliver(order.customer)


@app.task
def send_welcome(to: str, language: str) -> None:
    deliver(to)


@app.task(queue="payments", retry=Retry(attempts=3), time_limit=30)
def charge_card(order: Order) -> Order:
    work(0.4)
    if order.order % 97 == 0:
        raise CardDeclined(f"order {order.order}: insufficient funds")
    if random.random() < 0.03:
        raise TimeoutError(f"the bank did not answer in {random.randrange(5000, 9000)} ms")
    return order


@app.task(queue="warehouse")
def reserve_stock(order: Order) -> Order:
    work(0.1)
    return order


@app.task(queue="warehouse")
def print_label(orders: list[Order | None]) -> dict[str, str]:
    work(0.3)
    return {"carrier": "post", "tracking": f"LX{random.randrange(10**9):09}"}


@app.task(queue="images")
def resize_image(path: str, widths: list[int]) -> list[str]:
    work(0.9)
    return [path.replace(".jpg", f"-{width}.webp") for width in widths]


@app.task(queue="webhooks", retry=Retry(attempts=4, delay=10))
def post_webhook(url: str, event: dict[str, str | int]) -> None:
    work(0.2)
    if "legacy" in url:
        json.loads("<html>502 Bad Gateway</html>")


@app.task(queue="reports")
def export_sales(task: Context, year: int) -> None:
    for day in range(365):
        task.progress({"days": day, "of": 365})
        time.sleep(1)


@app.cron("* * * * *")
@app.task(queue="warehouse", max_attempts=1)
def sync_inventory() -> None:
    work(2)
    if time.localtime().tm_min % 4 == 0:
        raise ConnectionResetError(104, "Connection reset by peer")


@app.cron(timedelta(seconds=30))
@app.task(queue="warehouse")
def expire_carts() -> int:
    return random.randrange(20)


@app.cron("0 9 * * MON-FRI", timezone="Europe/Berlin")
def send_digest() -> None: ...


def visit(number: int) -> None:
    domain = "example.invalid" if number % 61 == 0 else "example.org"
    address = f"{random.choice(NAMES)}-{number}@{domain}"
    order = Order(10_000 + number, address, random.randrange(500, 40_000))
    if number % 3 == 0:
        paid = charge_card.options(locks=[f"order-{order.order}"]).step(order)
        steps = group(paid.then(reserve_stock), paid.then(send_receipt))
        steps.then(print_label).enqueue(name="checkout")
    if number % 2 == 0:
        resize_image.enqueue(f"products/{number}/front.jpg", [320, 640, 1280])
    if number % 5 == 0 and domain == "example.org":
        send_welcome.options(delay=120).enqueue(address, language="en")
    shop = "legacy" if number % 83 == 0 else random.choice(["north", "south"])
    post = post_webhook.options(labels={"partner": shop})
    post.enqueue(
        f"https://{shop}.example.com/hooks",
        {"type": "order.viewed", "order": order.order},
    )


def main(seconds: float) -> None:
    start, number = time.monotonic(), 0
    export_sales.options(delay=max(0, seconds - 150)).enqueue(2026)
    while (elapsed := time.monotonic() - start) < seconds:
        number += 1
        visit(number)
        time.sleep(random.expovariate(8 + 4 * math.sin(elapsed / 45)))
        # A merchant uploads a whole catalogue.
        if number % 1500 == 0:
            app.enqueue_many(resize_image.step(f"import/{n}.jpg", [320]) for n in range(150))


if __name__ == "__main__":
    main(float(sys.argv[1]))
