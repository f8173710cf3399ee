"""Writes schemas to a folder, and publishes orders in four formats with Python's own libraries.

Usage: bodies.py FOLDER HOST:PORT. It prints each body in base64, by message id.
"""
import base64
import datetime
import decimal
import gzip
import io
import json
import pathlib
import sys

import avro.datafile
import avro.io
import avro.schema
import cbor2
import msgpack
import pika
from google.protobuf import descriptor_pb2, message_factory, text_format

PROTO = """name: "shop.proto" package: "shop" syntax: "proto3"
message_type { name: "Customer" field { name: "name" number: 1 type: TYPE_STRING } }
message_type { name: "Order"
  field { name: "id" number: 1 type: TYPE_INT64 }
  field { name: "total" number: 2 type: TYPE_DOUBLE }
  field { name: "customer" number: 3 type: TYPE_MESSAGE type_name: ".shop.Customer" } }"""

AVRO = """{"type": "record", "name": "billing.Invoice", "fields": [
  {"name": "id", "type": "long"},
  {"name": "total", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}},
  {"name": "customer", "type": ["null", {"type": "record", "name": "Payer", "fields": [{"name": "name", "type": "string"}]}]},
  {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}}]}"""

folder, address = pathlib.Path(sys.argv[1]), sys.argv[2]
file = text_format.Parse(PROTO, descriptor_pb2.FileDescriptorProto())
(folder / "shop.desc").write_bytes(descriptor_pb2.FileDescriptorSet(file=[file]).SerializeToString())
(folder / "invoice.avsc").write_text(AVRO)
Order, schema = message_factory.GetMessages([file])["shop.Order"], avro.schema.parse(AVRO)
AT, PRICE = datetime.datetime(2026, 1, 2, 15, 4, 5, tzinfo=datetime.timezone.utc), decimal.Decimal("1999.90")


def order(number, total=1999.9, **more):
    return {"id": number, "total": total, "customer": {"name": "Müller"}, **more}


def in_avro(value):
    out = io.BytesIO()
    avro.io.DatumWriter(schema).write(value, avro.io.BinaryEncoder(out))
    return out.getvalue()


def in_container(value):
    out = io.BytesIO()
    writer = avro.datafile.DataFileWriter(out, avro.io.DatumWriter(), schema, codec="deflate")
    writer.append(value)
    writer.flush()
    return out.getvalue()


PROTOBUF = {"content_type": "application/x-protobuf"}
messages = {
    "protobuf": (Order(**order(9007199254740993)).SerializeToString(), PROTOBUF),
    "avro": (in_avro(order(4712, PRICE, at=AT)), {"content_type": "avro/binary"}),
    "msgpack": (msgpack.packb(order(4713, at=AT), datetime=True), {"content_type": "application/x-msgpack"}),
    "cbor": (cbor2.dumps(order(4714, PRICE, at=AT)), {"content_type": "application/cbor"}),
    "container": (in_container(order(4715, PRICE, at=AT)), {}),
    "packed": (gzip.compress(Order(**order(4716, 0)).SerializeToString()), {"content_encoding": "gzip", "type": "shop.Order"}),
    "json": (gzip.compress(json.dumps(order(4717)).encode()), {"content_encoding": "gzip", "content_type": "application/json"}),
    "unlabelled": (cbor2.dumps(order(4718)), {}),
    "broken": (Order(**order(4719)).SerializeToString()[:-3], PROTOBUF),
}
with pika.BlockingConnection(pika.URLParameters(f"amqp://guest:guest@{address}")) as connection:
    channel = connection.channel()
    channel.confirm_delivery()
    for name, (body, properties) in messages.items():
        channel.basic_publish("", "orders", body, pika.BasicProperties(delivery_mode=2, message_id=name, **properties))
print(json.dumps({name: base64.b64encode(body).decode() for name, (body, _) in messages.items()}))
