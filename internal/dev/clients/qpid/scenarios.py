# -*- coding: utf-8 -*-
"""Scenarios for apache/qpid-python on Python 2.7. Usage: scenarios.py NAME HOST:PORT. See doc.go.

api_* use the low-level API, messaging_* use qpid.messaging.
"""
import sys
import uuid

from qpid import messaging
from qpid.connection import Connection
from qpid.datatypes import UUID, Message, RangedSet
from qpid.session import SessionException
from qpid.util import connect

UNLIMITED = 0xFFFFFFFF
ID = uuid.UUID("12345678-1234-5678-1234-567812345678")


def same(got, want):
    assert got == want, "got %r, want %r" % (got, want)


def fails(code, call, **arguments):
    try:
        call(**arguments)
    except SessionException as e:
        same(e.args[0].error_code, code)
    else:
        raise AssertionError("no exception %d" % code)


def send(s, queue, *bodies):
    for body in bodies:
        s.message_transfer(message=Message(s.delivery_properties(routing_key=queue, delivery_mode=2), body))
    s.sync()


def subscribe(s, queue, messages=UNLIMITED, size=UNLIMITED, flow_mode=0, **modes):
    s.message_subscribe(queue=queue, destination=queue, **modes)
    incoming = s.incoming(queue)
    s.message_set_flow_mode(destination=queue, flow_mode=flow_mode)
    s.message_flow(destination=queue, unit=0, value=messages)
    s.message_flow(destination=queue, unit=1, value=size)
    return incoming


def receive(incoming, *bodies):
    got = [incoming.get(timeout=10) for _ in bodies]
    same([m.body for m in got], list(bodies))
    return got


def count(s, queue):
    return s.queue_query(queue=queue).message_count


def api_topology(c):
    s = c.session("one")
    s.exchange_declare(exchange="events", type="topic")
    s.queue_declare(queue="q", exclusive=True, auto_delete=True)
    s.exchange_bind(exchange="events", queue="q", binding_key="order.*")
    same(s.exchange_query(name="events").type, "topic")
    assert s.exchange_query(name="missing").not_found
    assert not s.exchange_bound(exchange="events", queue="q", binding_key="order.*").key_not_matched
    s.message_transfer(destination="events", message=Message(s.delivery_properties(routing_key="order.new"), "routed"))
    same(count(s, "q"), 1)
    fails(405, c.session("two").queue_purge, queue="q")
    fails(404, c.session("three").queue_delete, queue="missing")
    s.exchange_unbind(exchange="events", queue="q", binding_key="order.*")
    s.exchange_delete(exchange="events")
    s.close()


def api_properties(c):
    s = c.session("one")
    s.queue_declare(queue="q")
    headers = {"text": u"é", "binary": "\xff\x00", "n": -7, "x": 1.5, "yes": True, "none": None, "list": [1, "a"], "map": {"k": 2}}
    sent = s.message_properties(
        message_id=UUID(bytes=ID.bytes), correlation_id="c" * 260, reply_to=s.reply_to("amq.direct", "back"), content_type="text/plain",
        user_id="guest", app_id="shop", application_headers=headers)
    s.message_transfer(message=Message(s.delivery_properties(routing_key="q", priority=7, ttl=600000), sent, "body"))
    m, = receive(subscribe(s, "q", accept_mode=1), "body")
    got = m.get("message_properties")
    for name in "message_id", "correlation_id", "content_type", "user_id", "app_id", "application_headers":
        same(getattr(got, name), getattr(sent, name))
    same((got.reply_to.exchange, got.reply_to.routing_key), ("amq.direct", "back"))
    assert 0 < m.get("delivery_properties").ttl <= 600000
    s.close()


def api_acquire(c):
    s, rival = c.session("one"), c.session("two")
    s.queue_declare(queue="q", durable=True)
    send(s, "q", "a", "b", "c")
    a, b, _ = receive(subscribe(s, "q", messages=3, acquire_mode=1), "a", "b", "c")
    _, seen = receive(subscribe(rival, "q", messages=2, acquire_mode=1), "a", "b")
    assert b.id in s.message_acquire(RangedSet(b.id)).transfers
    assert seen.id not in (rival.message_acquire(RangedSet(seen.id)).transfers or RangedSet())
    s.message_accept(RangedSet(b.id))
    s.message_acquire(RangedSet(a.id))
    same(count(s, "q"), 1)
    s.message_release(RangedSet(a.id), set_redelivered=True)
    same(count(s, "q"), 2)
    left = receive(subscribe(c.session("three"), "q", accept_mode=1), "a", "c")
    same([bool(m.get("delivery_properties").redelivered) for m in left], [True, False])


def api_window(c):
    s = c.session("one")
    s.queue_declare(queue="q")
    send(s, "q", "abcdefgh", "ijklmnop", "qrstuvwx")
    incoming = subscribe(s, "q", size=2 * 20, flow_mode=1)
    first, _ = receive(incoming, "abcdefgh", "ijklmnop")
    same(count(s, "q"), 1)
    s.receiver._completed.add(first.id)
    s.channel.session_completed(s.receiver._completed)
    receive(incoming, "qrstuvwx")
    s.close()


def api_tx(c):
    s, other = c.session("one"), c.session("two")
    s.queue_declare(queue="q", durable=True)
    s.tx_select()
    send(s, "q", "dropped")
    s.tx_rollback()
    send(s, "q", "kept")
    same(count(other, "q"), 0)
    s.tx_commit()
    m, = receive(subscribe(s, "q", messages=1), "kept")
    s.message_accept(RangedSet(m.id))
    s.tx_commit()
    s.close()
    same(count(other, "q"), 0)


def api_dtx(c):
    s, coordinator = c.session("one"), c.session("two")
    for queue in "in", "out":
        s.queue_declare(queue=queue, durable=True)
    send(s, "in", "order")
    xid = s.xid(format=1, global_id="global", branch_id="branch")
    s.dtx_select()
    same(s.dtx_start(xid=xid).status, 0)
    m, = receive(subscribe(s, "in", messages=1), "order")
    s.message_accept(RangedSet(m.id))
    send(s, "out", "invoice")
    same(s.dtx_end(xid=xid).status, 0)
    same(s.dtx_prepare(xid=xid).status, 0)
    s.close()
    same([x.global_id for x in coordinator.dtx_recover().in_doubt], ["global"])
    same((count(coordinator, "in"), count(coordinator, "out")), (0, 0))
    same(coordinator.dtx_commit(xid=xid, one_phase=False).status, 0)
    same((count(coordinator, "in"), count(coordinator, "out")), (0, 1))
    fails(404, coordinator.dtx_rollback, xid=xid)


def drain(receiver):
    got = []
    try:
        while True:
            got.append(receiver.fetch(0))
    except messaging.Empty:
        return got


def contents(receiver):
    return [m.content for m in drain(receiver)]


def messaging_queue(c):
    s = c.session()
    sender = s.sender("q; {create: always, delete: sender, node: {durable: True}}")
    sender.send(messaging.Message({"n": 1, "list": [u"é"]}, id=ID, subject="news", reply_to="back", properties={"id": ID}, durable=True))
    sender.send(u"second")
    same(len(drain(s.receiver("q; {mode: browse}"))), 2)
    receiver = s.receiver("q")
    first, second = drain(receiver)
    same((first.content, first.id, first.subject, first.reply_to), ({"n": 1, "list": [u"é"]}, ID, "news", "back"))
    same(first.properties["id"], ID)
    s.acknowledge(first)
    s.acknowledge(second, messaging.Disposition(messaging.RELEASED, set_redelivered=True))
    same([(m.content, m.redelivered) for m in drain(receiver)], [("second", True)])
    s.acknowledge()


def messaging_topic(c):
    s = c.session()
    receiver = s.receiver("amq.topic/order.*")
    sender = s.sender("amq.topic")
    for subject in "order.new", "other.new":
        sender.send(messaging.Message(subject, subject=subject))
    same(contents(receiver), ["order.new"])
    s.acknowledge()


def messaging_transaction(c):
    s, other = c.session(transactional=True), c.session()
    sender = s.sender("q; {create: always}")
    sender.send("kept")
    s.commit()
    sender.send("dropped")
    receiver = s.receiver("q")
    same(contents(receiver), ["kept"])
    s.acknowledge()
    s.rollback()
    same(contents(other.receiver("q")), ["kept"])


def messaging_groups(c):
    one, two = c.session(), c.session()
    sender = one.sender("q; {create: always, node: {x-declare: {arguments: {'qpid.group_header_key': g, 'qpid.shared_msg_group': 1}}}}")
    for body in "a1", "a2", "b1":
        sender.send(messaging.Message(body, properties={"g": body[0]}))
    owner = one.receiver("q")
    same(owner.fetch(0).content, "a1")
    same(contents(two.receiver("q")), ["b1"])
    same(contents(owner), ["a2"])


def main(name, address):
    if name.startswith("api_"):
        host, port = address.split(":")
        c = Connection(connect(host, int(port)), username="guest", password="guest", mechanism="PLAIN")
        c.start(timeout=10)
    else:
        c = messaging.Connection.establish(address, username="guest", password="guest", sasl_mechanisms="PLAIN")
    globals()[name](c)
    c.close(timeout=10)


main(*sys.argv[1:])
