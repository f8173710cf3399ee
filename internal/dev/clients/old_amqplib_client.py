"""A round with Python's amqplib, which speaks AMQP 0-8: old_amqplib_client.py URL"""

import sys

from amqplib import client_0_8 as amqp

QUEUE, EXCHANGE, COUNT = "clients.old", "clients.old.topics", 50
user, _, address = sys.argv[1].removeprefix("amqp://").partition("@")


def equal(got, want, what):
    if got != want:
        sys.exit(f"{what}: got {got!r:.200}, want {want!r:.200}")


name, _, password = user.partition(":")
connection = amqp.Connection(host=address, userid=name, password=password, insist=False)
channel = connection.channel()
channel.access_request("/data", active=True, write=True, read=True)
channel.exchange_declare(EXCHANGE, "topic", durable=True, auto_delete=False)
channel.queue_declare(QUEUE, durable=True, auto_delete=False)
channel.queue_purge(QUEUE)
channel.queue_bind(QUEUE, EXCHANGE, "a.#")

bodies = [b"y" * 200_000] + [b"message %d" % i for i in range(COUNT)]
for body in bodies:
    message = amqp.Message(body, content_type="application/octet-stream", delivery_mode=2, application_headers={"number": 7})
    channel.basic_publish(message, EXCHANGE, "a.b")

seen = []


def take(message):
    equal(message.application_headers, {"number": 7}, "headers")
    seen.append(message.body)
    channel.basic_ack(message.delivery_tag)


channel.basic_qos(0, 20, False)
tag = channel.basic_consume(QUEUE, callback=take)
while len(seen) < len(bodies):
    channel.wait()
equal(seen, bodies, "bodies")
channel.basic_cancel(tag)

channel.tx_select()
channel.basic_publish(amqp.Message("one"), "", QUEUE)
channel.tx_commit()
message = channel.basic_get(QUEUE, no_ack=True)
equal(message.body, "one", "basic.get")
equal(channel.basic_get(QUEUE), None, "get from an empty queue")

# An error closes the channel and nothing else
try:
    connection.channel().queue_declare("clients.nope", passive=True)
except amqp.AMQPChannelException as close:
    equal(close.amqp_reply_code, 404, "reply code")
else:
    sys.exit("a queue was found that is not there")

channel.queue_delete(QUEUE)
channel.exchange_delete(EXCHANGE)
channel.close()
connection.close()

# One that is the connection's
connection = amqp.Connection(host=address, userid=name, password=password)
try:
    connection.channel().basic_qos(10, 0, False)
except amqp.AMQPConnectionException as close:
    equal(close.amqp_reply_code, 540, "reply code")
else:
    sys.exit("a limit in bytes was accepted")
print(f"{len(bodies)} messages in order, a transaction, two errors as they should be")
