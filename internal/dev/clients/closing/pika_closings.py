"""Closes in the midst of traffic with pika: pika_closings.py URL"""

import pika

from closings import BODY, FULL, closings


def connect(url):
    connection = pika.BlockingConnection(pika.URLParameters(url + "/%2F"))
    channel = connection.channel()
    return connection, channel, channel.queue_declare("", exclusive=True).method.queue


def publish(channel, queue):
    for _ in range(FULL):
        channel.basic_publish("", queue, BODY)


def publishing(url):
    connection, channel, queue = connect(url)
    publish(channel, queue)
    return connection.close


def consuming(url):
    """The callback closes, as programs do that have seen enough."""
    connection, channel, queue = connect(url)
    publish(channel, queue)
    seen = 0

    def on_message(channel, method, properties, body):
        nonlocal seen
        seen += 1
        if seen % 2:
            channel.basic_ack(method.delivery_tag)
        if seen == FULL // 10:
            channel.stop_consuming()

    channel.basic_consume(queue, on_message)
    channel.start_consuming()
    return connection.close


def closing_its_channel_too(url):
    connection, channel, queue = connect(url)
    publish(channel, queue)

    def close():
        channel.close()
        connection.close()

    return close


closings(publishing, consuming, closing_its_channel_too)
