"""Publishes and consumes with pika, and connects to the next node after any error: pika_failover.py HOST:PORT...

doc.go describes the output.
"""

import itertools
import sys
import time

import pika

QUEUE = "failover.pika"
PERSISTENT = pika.BasicProperties(delivery_mode=2)


def on_message(channel, method, _properties, body):
    print("received", body.decode(), flush=True)
    channel.basic_ack(method.delivery_tag)


confirmed = 0
for node in itertools.cycle(sys.argv[1:]):
    try:
        with pika.BlockingConnection(pika.URLParameters(f"amqp://guest:guest@{node}/")) as connection:
            channel = connection.channel()
            channel.queue_declare(QUEUE, durable=True)
            channel.confirm_delivery()  # basic_publish waits for the confirm from here on
            channel.basic_qos(prefetch_count=20)
            channel.basic_consume(QUEUE, on_message)
            while True:
                channel.basic_publish("", QUEUE, str(confirmed + 1), PERSISTENT)
                confirmed += 1
                print("confirmed", confirmed, flush=True)
                connection.sleep(0.005)
    except (pika.exceptions.AMQPError, pika.adapters.utils.connection_workflow.AMQPConnectorException) as error:
        print(repr(error), file=sys.stderr)
        time.sleep(0.1)
