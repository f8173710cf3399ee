"""Stores orders in SQLite, and announces each one if and only if its row is committed.

Usage: shop.py AMQP_URL DATABASE NUMBER_OF_ORDERS
"""

import sqlite3
import sys
import time
import uuid

import pika

url, database, wanted = sys.argv[1], sys.argv[2], int(sys.argv[3])

db = sqlite3.connect(database, timeout=60)
db.executescript("""
    PRAGMA synchronous = EXTRA;
    CREATE TABLE IF NOT EXISTS orders (id TEXT PRIMARY KEY, item TEXT NOT NULL);
    CREATE TABLE IF NOT EXISTS outcomes (id TEXT PRIMARY KEY, outcome TEXT NOT NULL);
""")


def place_order(channel, item):
    transaction = str(uuid.uuid4())  # a new id for each attempt
    headers = {"x-transaction-id": transaction, "x-transaction-check": "shop.checks"}
    properties = pika.BasicProperties(delivery_mode=2, message_id=transaction, headers=headers)
    channel.basic_publish("", "orders", item.encode(), properties, mandatory=True)  # waits for the confirm
    try:
        with db:  # both rows, or neither
            db.execute("INSERT INTO outcomes VALUES (?, 'commit')", [transaction])
            db.execute("INSERT INTO orders VALUES (?, ?)", [transaction, item])
    except sqlite3.IntegrityError:
        print("order", transaction, "was not stored", file=sys.stderr)  # a check-back came first
    decide(channel, transaction)


def decide(channel, transaction):
    """Sends the database's outcome. If there is none yet, it makes sure that the order can never commit."""
    with db:
        db.execute("INSERT OR IGNORE INTO outcomes VALUES (?, 'rollback')", [transaction])
    (outcome,) = db.execute("SELECT outcome FROM outcomes WHERE id = ?", [transaction]).fetchone()
    properties = pika.BasicProperties(headers={"x-transaction-id": transaction})
    channel.basic_publish("amq.transaction", outcome, b"", properties)  # waits for the confirm


def answer_check_back(channel, delivery, properties, _body):
    with channel.connection.channel() as decisions:  # a refusal closes only this channel
        decisions.confirm_delivery()
        try:
            decide(decisions, properties.headers["x-transaction-id"])
        except pika.exceptions.ChannelClosedByBroker as refusal:
            if refusal.reply_code != 404:  # 404: committed so long ago that the broker has forgotten it
                raise
    channel.basic_ack(delivery.delivery_tag)


def serve():
    with pika.BlockingConnection(pika.URLParameters(url)) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.queue_declare("orders", durable=True)
        channel.queue_declare("shop.checks", durable=True)
        channel.basic_consume("shop.checks", answer_check_back)
        while db.execute("SELECT count(*) FROM orders").fetchone()[0] < wanted:
            place_order(channel, "tea")
            connection.process_data_events()
        channel.start_consuming()


while True:
    try:
        serve()
    except (pika.exceptions.AMQPError, OSError) as error:
        print("reconnecting after", repr(error), file=sys.stderr)  # check-backs finish what was interrupted
        time.sleep(0.2)
