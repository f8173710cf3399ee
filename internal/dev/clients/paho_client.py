"""A round with Eclipse Paho's client of MQTT, and with pika on the other side: paho_client.py HOST MQTT_PORT AMQP_URL"""

import sys
import threading

import paho.mqtt.client as mqtt
import pika
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

host, port, url = sys.argv[1], int(sys.argv[2]), sys.argv[3]
COUNT = 30
PATIENCE = 20
VERSIONS = {mqtt.MQTTv31: "3.1", mqtt.MQTTv311: "3.1.1", mqtt.MQTTv5: "5.0"}


class Client:
    """A client whose messages can be waited for."""

    def __init__(self, name, version):
        self.messages, self.subscribed, self.came = [], threading.Event(), threading.Condition()
        self.client = mqtt.Client(name, protocol=version)
        self.client.on_subscribe = lambda *_: self.subscribed.set()
        self.client.on_message = self.on_message
        self.client.connect(host, port)
        self.client.loop_start()

    def on_message(self, _client, _userdata, message):
        with self.came:
            self.messages.append(message)
            self.came.notify_all()

    def subscribe(self, topic, qos):
        self.client.subscribe(topic, qos)
        assert self.subscribed.wait(PATIENCE), "no SUBACK"

    def wait_for(self, count):
        with self.came:
            assert self.came.wait_for(lambda: len(self.messages) >= count, PATIENCE), f"{len(self.messages)} messages of {count}"
            return self.messages

    def close(self):
        self.client.disconnect()
        self.client.loop_stop()


for version, name in VERSIONS.items():
    subscriber, publisher = Client(f"paho-sub-{name}", version), Client(f"paho-pub-{name}", version)
    subscriber.subscribe(f"paho/{name}/#", 2)
    sent = [(f"paho/{name}/{i}", b"%d" % i, i % 3) for i in range(COUNT)]
    for topic, payload, qos in sent:
        publisher.client.publish(topic, payload, qos).wait_for_publish()
    got = [(m.topic, m.payload, m.qos) for m in subscriber.wait_for(COUNT)]
    assert sorted(got) == sorted(sent), got
    subscriber.close()
    publisher.close()

# A topic is a routing key, and properties have the names of the other protocol.
channel = pika.BlockingConnection(pika.URLParameters(url)).channel()
channel.confirm_delivery()
queue = channel.queue_declare("", exclusive=True).method.queue
channel.queue_bind(queue, "amq.topic", "paho.*.amqp")
client = Client("paho-interop", mqtt.MQTTv5)
properties = Properties(PacketTypes.PUBLISH)
properties.ContentType = "text/plain"
properties.UserProperty = [("from", "mqtt")]
client.client.publish("paho/to/amqp", b"hello", 1, properties=properties).wait_for_publish()
method, header, body = next(channel.consume(queue, auto_ack=True, inactivity_timeout=PATIENCE))
assert (method.routing_key, body) == ("paho.to.amqp", b"hello"), (method, body)
assert header.content_type == "text/plain" and header.headers["from"] == "mqtt", header
channel.cancel()

client.subscribe("paho/+/mqtt", 1)
channel.basic_publish(
    "amq.topic", "paho.to.mqtt", b"hello", pika.BasicProperties(delivery_mode=2, content_type="text/plain", headers={"from": "amqp"})
)
message = client.wait_for(1)[0]
assert (message.topic, message.payload, message.qos) == ("paho/to/mqtt", b"hello", 1), message
assert message.properties.ContentType == "text/plain" and message.properties.UserProperty == [("from", "amqp")], message.properties
client.close()
print(f"{len(VERSIONS) * COUNT} messages with MQTT 3.1, 3.1.1 and 5.0, and one from AMQP and to it")
