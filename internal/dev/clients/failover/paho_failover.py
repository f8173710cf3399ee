"""Publishes and subscribes with QoS 2 and stored sessions: paho_failover.py 3.1.1|5.0 HOST:PORT...

Paho repeats unfinished exchanges by itself; this program chooses the next node. doc.go describes the output.
"""

import itertools
import sys
import threading
import time

import paho.mqtt.client as mqtt
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

version, nodes = sys.argv[1], sys.argv[2:]
TOPIC = f"failover/{version}"
IN_FLIGHT = 10


class Client:
    """A client with a stored session, which its caller's thread drives."""

    def __init__(self, role):
        name = f"failover-{role}-{version}"
        if version == "5.0":
            properties = Properties(PacketTypes.CONNECT)
            properties.SessionExpiryInterval = 3600
            self.paho, self.options = mqtt.Client(name, protocol=mqtt.MQTTv5), {"clean_start": False, "properties": properties}
        else:
            self.paho, self.options = mqtt.Client(name, clean_session=False), {}
        self.connected = self.has_session = False
        self.paho.on_connect = self.on_connect

    def on_connect(self, _client, _userdata, flags, code, _properties=None):
        if code != 0:
            print("refused:", code, file=sys.stderr)
            return
        if self.has_session and not flags["session present"]:
            say("the session is lost")
        self.connected = self.has_session = True

    def keep_pubrels(self):
        """Works around a fault of Paho 1.6: after a failed attempt to connect, it resends PUBLISH where it must resend PUBREL
        (MQTT-4.3.3-1). Any broker takes that for a new message."""
        for message in self.paho._out_messages.values():
            if message.state == mqtt.mqtt_ms_resend_pubrel:
                message.state = mqtt.mqtt_ms_wait_for_pubcomp

    def run(self, step):
        """Calls step again and again while connected. A publish before CONNACK would overtake those that Paho repeats."""
        for node in itertools.cycle(nodes):
            host, port = node.rsplit(":", 1)
            self.keep_pubrels()
            try:
                self.paho.connect(host, int(port), **self.options)
                while self.paho.loop(0.005) == mqtt.MQTT_ERR_SUCCESS and self.paho.socket():
                    if self.connected:
                        step()
            except OSError as error:
                print(repr(error), file=sys.stderr)
            self.connected = False
            time.sleep(0.1)


def say(line):
    """Prints with one write, because two threads print."""
    sys.stdout.write(line + "\n")
    sys.stdout.flush()


def subscribe(subscribed):
    client = Client("subscriber")
    client.paho.on_subscribe = lambda *_: subscribed.set()
    client.paho.on_message = lambda _client, _userdata, message: say(f"received {message.payload.decode()}")

    def step():
        if not subscribed.is_set():  # later the session has the subscription
            client.paho.subscribe(TOPIC, 2)
            time.sleep(0.1)

    client.run(step)


def publish():
    client = Client("publisher")
    sent = confirmed = due = 0

    def on_publish(*_):
        nonlocal confirmed
        confirmed += 1
        say(f"confirmed {confirmed}")

    def step():
        nonlocal sent, due
        if sent - confirmed < IN_FLIGHT and time.monotonic() >= due:
            sent, due = sent + 1, time.monotonic() + 0.005
            client.paho.publish(TOPIC, str(sent), 2)

    client.paho.on_publish = on_publish
    client.run(step)


subscribed = threading.Event()
threading.Thread(target=subscribe, args=[subscribed], daemon=True).start()
subscribed.wait()
publish()
