"""Closes in the midst of traffic with kombu and py-amqp, which Celery stands on: kombu_closings.py URL"""

import kombu

from closings import BODY, FULL, closings


def connect(url):
    connection = kombu.Connection(url + "//")
    channel = connection.channel()
    queue = kombu.Queue("", exclusive=True, durable=False, auto_delete=True)(channel)
    queue.declare()
    return connection, channel, queue


def publish(channel, queue):
    producer = kombu.Producer(channel)
    for _ in range(FULL):
        producer.publish(BODY, routing_key=queue.name, delivery_mode="transient")


def publishing(url):
    connection, channel, queue = connect(url)
    publish(channel, queue)
    return connection.close


def consuming(url):
    connection, channel, queue = connect(url)
    publish(channel, queue)
    seen = 0

    def on_message(message):
        nonlocal seen
        seen += 1
        if seen % 2:
            message.ack()

    kombu.Consumer(channel, [queue], on_message=on_message, accept=None, auto_declare=False).consume()
    while seen < FULL // 10:
        connection.drain_events(timeout=20)
    return connection.close


def closing_its_channel_too(url):
    connection, channel, queue = connect(url)
    publish(channel, queue)

    def close():
        channel.close()
        connection.close()

    return close


closings(publishing, consuming, closing_its_channel_too)
