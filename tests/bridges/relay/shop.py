"""`shop.py URL QUEUE ORDERS` makes a transaction for each order, and rolls back the even ones.

After a crash, it goes on behind its last commit.
"""

import json
import sys

import psycopg

ORDER = """WITH placed AS (INSERT INTO orders VALUES (%s) ON CONFLICT DO NOTHING RETURNING number)
           INSERT INTO ferry_outbox (queue, body) SELECT %s, %s FROM placed"""

url, queue, orders = sys.argv[1:]
with psycopg.connect(url, autocommit=True) as connection:
    [first] = connection.execute("SELECT coalesce(max(number) + 1, 0) FROM orders").fetchone()
    for number in range(first, int(orders)):
        with connection.transaction(force_rollback=number % 2 == 0):
            body = json.dumps({"payload": number, "key": str(number % 101)})
            connection.execute(ORDER, [number, queue, body])
