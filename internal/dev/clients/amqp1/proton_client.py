"""Qpid Proton's client of AMQP 1.0, alone and with pika and Paho: proton_client.py URL MQTT-ADDRESS"""

import functools
import os
import queue
import sys
import traceback

import paho.mqtt.client as mqtt
import pika
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties
from proton import Message, _reactor
from proton.handlers import MessagingHandler, TransactionHandler
from proton.reactor import Container, Copy, DurableSubscription, Selector
from proton.utils import BlockingConnection, LinkDetached, SyncRequestResponse

URL, MQTT_ADDRESS = sys.argv[1:]
TIMEOUT = 60
JOBS = 20  # from each publisher
CLOSINGS = 10

# Each Container would load the system's certificates again, which takes most of this program's time.
_reactor.SSLConfig = functools.cache(_reactor.SSLConfig)


class AMQPPeer:
    """A client of AMQP 0-9-1. The topics of a peer are keys of amq.topic."""

    protocol = "0-9-1"

    def __init__(self):
        self.connection = pika.BlockingConnection(pika.URLParameters(URL))
        self.channel = self.connection.channel()
        self.channel.confirm_delivery()

    def publish(self, topic, body, color="none"):
        self.channel.basic_publish("amq.topic", topic, body, pika.BasicProperties(delivery_mode=2, headers={"color": color}))

    def subscribe(self, topic):
        name = self.channel.queue_declare("", exclusive=True).method.queue
        self.channel.queue_bind(name, "amq.topic", topic)
        messages = self.channel.consume(name, auto_ack=True, inactivity_timeout=TIMEOUT)
        return lambda: next(messages)[2].decode()

    def ask(self, topic, body):
        """Sends a request, and returns a function that waits for the reply's body and correlation id."""
        name = self.channel.queue_declare("", exclusive=True).method.queue
        self.channel.basic_publish("amq.topic", topic, body, pika.BasicProperties(reply_to=name, correlation_id="17"))

        def reply():
            _, properties, body = next(self.channel.consume(name, auto_ack=True, inactivity_timeout=TIMEOUT))
            return body.decode(), properties.correlation_id

        return reply

    def close(self):
        self.connection.close()


class MQTTPeer:
    protocol = "MQTT"

    def __init__(self):
        self.events = queue.Queue()
        self.client = mqtt.Client(protocol=mqtt.MQTTv5)
        self.client.on_subscribe = lambda *_: self.events.put("subscribed")
        self.client.on_message = lambda _client, _userdata, message: self.events.put(message)
        host, port = MQTT_ADDRESS.split(":")
        self.client.connect(host, int(port))
        self.client.loop_start()

    def publish(self, topic, body, color="none", **more):
        properties = Properties(PacketTypes.PUBLISH)
        properties.UserProperty = [("color", color)]
        for name, value in more.items():
            setattr(properties, name, value)
        self.client.publish(topic, body, 1, properties=properties).wait_for_publish()

    def subscribe(self, topic):
        self.client.subscribe(topic, 1)
        expect(self.events.get(timeout=TIMEOUT), "subscribed")
        return lambda: self.events.get(timeout=TIMEOUT).payload.decode()

    def ask(self, topic, body):
        self.subscribe(f"{topic}/reply")
        self.publish(topic, body, ResponseTopic=f"{topic}/reply", CorrelationData=b"17")

        def reply():
            message = self.events.get(timeout=TIMEOUT)
            return message.payload.decode(), message.properties.CorrelationData.decode()

        return reply

    def close(self):
        self.client.disconnect()
        self.client.loop_stop()


def expect(got, want):
    assert got == want, f"got {got!r}, want {want!r}"


def connect(**options):
    return BlockingConnection(URL, timeout=TIMEOUT, **options)


def data(body, **fields):
    """A message with a data section, which clients of other protocols get as plain bytes."""
    return Message(body=body.encode(), inferred=True, durable=True, **fields)


def text(message):
    return message.body if isinstance(message.body, str) else bytes(message.body).decode()


def take(receiver):
    message = receiver.receive()
    receiver.accept()
    return text(message)


def reach(peers, name):
    """Binds a queue to the topic of the same name, so that both peers can publish to it."""
    if peers:
        peers[0].channel.queue_bind(name, "amq.topic", name)


def add_jobs(connection, name, peers, count=JOBS):
    sender = connection.create_sender(name)
    bodies = [f"1.0 {i}" for i in range(count)]
    for body in bodies:
        sender.send(data(body))
    sender.close()
    reach(peers, name)
    for peer in peers:
        for i in range(count):
            bodies.append(f"{peer.protocol} {i}")
            peer.publish(name, bodies[-1])
    return bodies


def drain(connection, name, options=None):
    """Returns the bodies of all messages that are ready, and leaves them unsettled."""
    receiver = connection.create_receiver(name, credit=0, options=options)
    receiver.drain(1000)
    connection.wait(lambda: not receiver.draining() and not receiver.queued)
    bodies = [text(message) for message, _ in receiver.fetcher.incoming]
    receiver.close()
    return bodies


def work_queue(connection, name, peers):
    bodies = add_jobs(connection, name, peers)
    if peers:
        expect(peers[0].channel.basic_get(name, auto_ack=True)[2].decode(), bodies.pop(0))
    workers = [connection.create_receiver(name, name=f"worker {i}") for i in range(2)]
    expect(text(workers[0].receive()), bodies[0])
    workers[0].release(delivered=False)
    expect(sorted(take(workers[i % 2]) for i in range(len(bodies))), sorted(bodies))


def pub_sub(connection, topic, peers):
    """One of the subscribers is durable, and is away while the messages are published."""

    def subscribe_durably():
        container = Container()
        container.container_id = topic
        away = connect(container=container)
        return away, away.create_receiver(f"topic://{topic}", name="audit", options=DurableSubscription())

    subscribe_durably()[0].close()
    receiver = connection.create_receiver(f"topic://{topic}")
    subscribers = [lambda: take(receiver)] + [peer.subscribe(topic) for peer in peers]
    connection.create_sender(f"topic://{topic}", name="publisher").send(data("1.0"))
    for peer in peers:
        peer.publish(topic, peer.protocol)
    away, durable = subscribe_durably()
    for receive in subscribers + [lambda: take(durable)]:
        expect([receive() for _ in range(1 + len(peers))], ["1.0"] + [peer.protocol for peer in peers])
    durable.close()
    away.close()


class Service(MessagingHandler):
    """Answers each request with its body and "!", over an anonymous link."""

    def __init__(self, relay):
        super().__init__()
        self.relay = relay
        self.answered = 0

    def on_message(self, event):
        request = event.message
        self.relay.link.send(data(text(request) + "!", address=request.reply_to, correlation_id=request.correlation_id))

    def on_accepted(self, event):
        self.answered += 1


def rpc(connection, name, peers):
    service = Service(None)
    service.relay = connection.create_sender(None, name="relay", handler=service)
    requests = connection.create_receiver(name, name="requests", handler=service)
    client = SyncRequestResponse(connection, name)
    expect(text(client.call(Message(body="1.0"))), "1.0!")
    reach(peers, name)
    for count, peer in enumerate(peers, 2):
        reply = peer.ask(name, peer.protocol)
        connection.wait(lambda: service.answered == count)
        expect(reply(), (f"{peer.protocol}!", "17"))
    requests.close()


def selectors(connection, name, peers):
    sender = connection.create_sender(name, name="painter")
    reach(peers, name)
    for color in ("blue", "red"):
        sender.send(data(f"{color} 1.0", properties={"color": color}))
        for peer in peers:
            peer.publish(name, f"{color} {peer.protocol}", color)
    for color in ("red", "blue"):
        expect(drain(connection, name, Selector(f"color = '{color}'")), [f"{color} 1.0"] + [f"{color} {peer.protocol}" for peer in peers])
    try:
        connection.create_receiver(name, options=Selector("color ="))
    except LinkDetached as refusal:
        expect(refusal.condition, "amqp:invalid-field")
    else:
        raise AssertionError("an invalid selector was accepted")


def browsing(connection, name, peers):
    bodies = add_jobs(connection, name, peers, 3)
    for _ in range(2):
        expect(drain(connection, name, Copy()), bodies)
    expect(drain(connection, name), bodies)


class Mover(MessagingHandler, TransactionHandler):
    """Moves each message to another queue in a transaction. The first one is aborted."""

    def __init__(self, source, target, count):
        super().__init__(prefetch=0, auto_accept=False)
        self.source, self.target, self.left = source, target, count
        self.aborted = False

    def on_start(self, event):
        self.container = event.container
        self.connection = self.container.connect(URL, reconnect=False)
        self.receiver = self.container.create_receiver(self.connection, self.source)
        self.sender = self.container.create_sender(self.connection, self.target)
        self.begin()

    def begin(self):
        self.container.declare_transaction(self.connection, handler=self)

    def on_transaction_declared(self, event):
        self.transaction = event.transaction
        self.receiver.flow(1)

    def on_message(self, event):
        self.transaction.accept(event.delivery)
        self.transaction.send(self.sender, event.message)

    def on_settled(self, event):
        if event.link == self.sender:
            self.transaction.commit() if self.aborted else self.transaction.abort()

    def on_transaction_aborted(self, event):
        self.aborted = True
        self.begin()

    def on_transaction_committed(self, event):
        self.left -= 1
        self.begin() if self.left else self.connection.close()

    def on_transaction_commit_failed(self, event):
        raise AssertionError(f"commit failed: {event.delivery.remote.condition}")


def transactions(connection, name, peers):
    bodies = add_jobs(connection, name, peers, 3)
    Container(Mover(name, f"{name}-moved", len(bodies))).run()
    expect(drain(connection, name), [])
    if peers:
        expect(peers[0].channel.basic_get(f"{name}-moved", auto_ack=True)[2].decode(), bodies.pop(0))
    expect(drain(connection, f"{name}-moved"), bodies)


def closes_during_traffic(connection, name, peers):
    """Connections close with prefetched jobs and unconfirmed publishes. The jobs keep their order."""
    bodies = add_jobs(connection, name, peers)
    for turn in range(CLOSINGS):
        closing = connect()
        sender, receiver = closing.create_sender(name, name="noise"), closing.create_receiver(name, credit=50)
        for _ in range(50):
            sender.link.send(data("noise"))
        expect(take(receiver), bodies.pop(0))
        if turn % 2:
            receiver.close()
        closing.close()
    expect([body for body in drain(connection, name) if body != "noise"], bodies)


SCENARIOS = [work_queue, pub_sub, rpc, selectors, browsing, transactions, closes_during_traffic]
failed = False
for scenario in SCENARIOS:
    for mixed in (False, True):
        try:
            connection, peers = connect(), [AMQPPeer(), MQTTPeer()] if mixed else []
            scenario(connection, f"proton-{os.getpid()}-{scenario.__name__}-{mixed}", peers)
            for client in [connection] + peers:
                client.close()
        except Exception:
            print(f"{scenario.__name__}, {'mixed' if mixed else 'alone'}: {traceback.format_exc()}", flush=True)
            failed = True
if failed:
    sys.exit(1)
print("work queue, pub/sub, RPC, selectors, browsing, transactions, closes during traffic; alone, and with AMQP 0-9-1 and MQTT")
