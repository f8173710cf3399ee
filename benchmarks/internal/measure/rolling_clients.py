"""The clients of the rolling restart, written as the tutorials of pika and Paho do. They add only confirms and a loop that reconnects.

Arguments: the AMQP address, the MQTT address, and the seconds that a job takes. For each line of input, the program prints "served" once
all clients have been served again. At the end of its input it drains the queues, and prints its findings as JSON.
"""
import json
import sys
import threading
import time

import paho.mqtt.client as mqtt
import pika

AMQP, MQTT, JOB_SECONDS = sys.argv[1], sys.argv[2], float(sys.argv[3])
WORKERS = ['pika worker 1', 'pika worker 2', 'pika worker 3']
CLIENTS = ['pika publisher', *WORKERS, 'Paho publisher', 'Paho subscriber']
QUEUES = ['jobs', 'archive']  # both get each job, and nobody reads the archive until the end

stopping = threading.Event()
disconnects = dict.fromkeys(CLIENTS, 0)
served = set()
confirmed, started = [], []  # bodies


def connect():
    channel = pika.BlockingConnection(pika.URLParameters('amqp://' + AMQP)).channel()
    channel.exchange_declare('work', 'fanout')  # not durable, by default
    channel.confirm_delivery()
    return channel


def reconnect(name, session):
    while not stopping.wait(0.2):
        channel = None
        try:
            channel = connect()
            session(name, channel)
            channel.connection.close()
        except (pika.exceptions.AMQPError, OSError):
            disconnects[name] += channel is not None


def publish(name, channel):
    while not stopping.wait(0.1):
        body = str(time.monotonic_ns()).encode()  # never sent twice, so only the broker can repeat a job
        try:
            channel.basic_publish('work', '', body)
        except pika.exceptions.NackError:
            continue
        confirmed.append(body)
        served.add(name)


def work(name, channel):
    channel.basic_qos(prefetch_count=1)
    for method, _, body in channel.consume('jobs', inactivity_timeout=1):
        if method:
            started.append(body)
            served.add(name)
            stopping.wait(JOB_SECONDS)
            channel.basic_ack(method.delivery_tag)
        if stopping.is_set():
            return


def start_paho(name, topic=None):
    client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2) if hasattr(mqtt, 'CallbackAPIVersion') else mqtt.Client()
    accepted = threading.Event()

    def on_connect(_client, _data, _flags, code, *_):
        if code == 0:
            accepted.set()
            if topic:
                client.subscribe(topic)

    def on_disconnect(*_):
        disconnects[name] += accepted.is_set()
        accepted.clear()

    client.on_connect, client.on_disconnect = on_connect, on_disconnect
    client.on_message = client.on_publish = lambda *_: served.add(name)
    client.username_pw_set('guest', 'guest')
    host, port = MQTT.split(':')
    client.connect_async(host, int(port))
    client.loop_start()
    return client


def send_readings(client):
    while not stopping.wait(0.1):
        client.publish('readings', '21.5')


def findings():
    channel, last = connect(), b'is the queue still bound?'
    channel.basic_publish('work', '', last)
    found = {queue: set(iter(lambda: channel.basic_get(queue, auto_ack=True)[2], None)) for queue in QUEUES}
    found['jobs'].update(started)
    return {
        'Confirmed': len(confirmed),
        'Lost': len(set(confirmed) - set.intersection(*found.values())),
        'LostBindings': sum(last not in bodies for bodies in found.values()),
        'Jobs': len(started),
        'Repeated': len(started) - len(set(started)),
        'Disconnects': disconnects,
    }


def main():
    channel = connect()
    for queue in QUEUES:  # only once, so that a loss is noticed
        channel.queue_declare(queue, durable=True)
        channel.queue_bind(queue, 'work')
    channel.connection.close()

    start_paho('Paho subscriber', 'readings')
    tasks = [(send_readings, start_paho('Paho publisher')), (reconnect, 'pika publisher', publish), *((reconnect, w, work) for w in WORKERS)]
    threads = [threading.Thread(target=target, args=args, daemon=True) for target, *args in tasks]
    for thread in threads:
        thread.start()

    unserved = set()
    for _ in sys.stdin:
        served.clear()
        deadline = time.monotonic() + 6 * JOB_SECONDS
        while len(served) < len(CLIENTS) and time.monotonic() < deadline:
            time.sleep(0.1)
        unserved |= set(CLIENTS) - served
        print('"served"', flush=True)

    stopping.set()
    for thread in threads:
        thread.join()
    print(json.dumps({**findings(), 'Unserved': sorted(unserved)}), flush=True)


main()
