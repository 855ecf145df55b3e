"""Records what Confluent's serializers write for every top-level type, for TestConfluentWireFormat.

    pip install 'confluent-kafka[avro,json,protobuf]' grpcio-tools requests
    python3 record.py http://localhost:8081 http://localhost:8082 > golden.jsonl

The arguments are the registry and the REST proxy of an empty node. Each output line has a schema as the registry stores
it, a JSON document, and in hexadecimal the bytes that the serializer wrote after the schema ID. The script also sends
each document through the REST proxy, and reports on standard error if Confluent's deserializer reads another value.
"""
import base64
import datetime
import decimal
import json
import math
import pathlib
import subprocess
import sys
import tempfile
import uuid

import requests
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory

REGISTRY, REST = sys.argv[1:]
client = SchemaRegistryClient({"url": REGISTRY})
SAME = object()


def logical(base, name, **attributes):
    return {"type": base, "logicalType": name, **attributes}


def record(name, **fields):
    return {"type": "record", "name": name, "fields": [{"name": n, "type": t} for n, t in fields.items()]}


INSTANT = datetime.datetime(2023, 11, 14, 22, 13, 20, 123000, datetime.timezone.utc)
UUID = "123e4567-e89b-12d3-a456-426614174000"
# Each case has a schema, a document, and the value for the serializer.
AVRO = [
    ("boolean", True, SAME), ("boolean", False, SAME),
    ("int", -2**31, SAME), ("long", 2**63 - 1, SAME),
    ("float", 1.5, SAME), ("float", "-Infinity", -math.inf), ("double", 0.1, SAME), ("double", 5e-324, SAME),
    ("string", "", SAME), ("string", 'é"<😀', SAME),
    ("bytes", "abc", b"abc"), ("bytes", "", b""), ("bytes", "\x06abc", b"\x06abc"),
    ("bytes", "\x00\xff" * 40, b"\x00\xff" * 40), ({"type": "bytes"}, "abc", b"abc"),
    ({"type": "fixed", "name": "F", "size": 2}, "a\xff", b"a\xff"),
    ({"type": "enum", "name": "E", "symbols": ["A", "B"]}, "B", SAME),
    ({"type": "array", "items": "bytes"}, ["a", ""], [b"a", b""]), ({"type": "array", "items": "int"}, [], SAME),
    ({"type": "map", "values": "long"}, {"k": -1}, SAME), ({"type": "map", "values": "long"}, {}, SAME),
    (["null", "bytes"], "abc", b"abc"), (["bytes"], "abc", b"abc"), (["null", "string", "long"], 7, SAME),
    ([record("A", a="int"), record("B", b="int")], {"b": 1}, SAME),
    (record("R", b="bytes", n=["null", "int"]), {"b": "abc", "n": None}, {"b": b"abc", "n": None}),
    (record("Empty"), {}, SAME),
    (logical("bytes", "decimal", precision=4, scale=2), "\x04\xd2", b"\x04\xd2"),  # Confluent takes only bytes here.
    ({**logical("fixed", "decimal", precision=4, scale=2), "name": "D", "size": 2}, "\xfb.", decimal.Decimal("-12.34")),
    (logical("string", "uuid"), UUID, uuid.UUID(UUID)),
    (logical("int", "date"), -1, datetime.date(1969, 12, 31)),
    (logical("int", "time-millis"), 1001, datetime.time(0, 0, 1, 1000)),
    (logical("long", "time-micros"), 1000001, datetime.time(0, 0, 1, 1)),
    (logical("long", "timestamp-millis"), 1700000000123, INSTANT),
    (logical("long", "timestamp-micros"), 1700000000123000, INSTANT),
    (logical("long", "local-timestamp-millis"), 1700000000123, INSTANT.replace(tzinfo=None)),
    (logical("long", "timestamp-nanos"), 1700000000123456789, SAME),
    ({**logical("fixed", "duration"), "name": "P", "size": 12}, "\1\0\0\0\2\0\0\0\3\0\0\0",
     b"\1\0\0\0\2\0\0\0\3\0\0\0"),
]
JSON = [
    ({"type": "boolean"}, False), ({"type": "integer"}, 2**53 + 1), ({"type": "number"}, 0.1),
    ({"type": "string"}, ""), ({"type": "string"}, 'é"<😀'), ({"type": "string"}, '{"a":1}'),
    ({"type": "array"}, []), ({"type": "array"}, [1, None, "a"]),
    ({"type": "object"}, {}), ({"type": "object"}, {"z": 1, "a": {"b": None}}),
    ({"enum": ["A", 1]}, 1), ({"oneOf": [{"type": "null"}, {"type": "string"}]}, "a"), ({"title": "Any"}, [{}]),
]
# Each case has a file, the name of a message in it, and a document.
PROTO3 = 'syntax = "proto3"; '
NESTED = PROTO3 + ("enum E { X = 0; } message A { map<string, int32> m = 1; message N { int32 n = 1; } } "
                   "message B { bytes b = 1; }")
PROTOBUF = [
    (PROTO3 + "message M {}", "M", {}),
    (PROTO3 + "message M { bytes b = 1; }", "M", {"b": "YWJj"}),
    (PROTO3 + "message M { int32 n = 1; }", "M", {"n": 0}),
    (PROTO3 + "message M { int32 a = 1; sint64 b = 2; fixed32 c = 3; uint64 d = 4; double e = 5; float f = 6; "
     "bool g = 7; string h_i = 8; repeated int32 j = 9; }", "M",
     {"a": -1, "b": "-2", "c": 3, "d": "18446744073709551615", "e": 0.1, "f": "NaN", "g": True, "hI": "é",
      "j": [1, 2]}),
    (PROTO3 + "message M { oneof o { int32 a = 1; string b = 2; } }", "M", {"a": 0}),
    (PROTO3 + "message M { optional int32 a = 1; }", "M", {"a": 0}),
    (PROTO3 + 'import "google/protobuf/timestamp.proto"; message M { google.protobuf.Timestamp t = 1; }', "M",
     {"t": "2023-11-14T22:13:20.123Z"}),
    ('syntax = "proto2"; message M { required int32 a = 1; repeated int32 b = 2; }', "M", {"a": 0, "b": [1, 2]}),
    (NESTED, "A", {"m": {"k": 1}}), (NESTED, "A.N", {"n": 1}), (NESTED, "B", {"b": "YWJj"}),
]


def message_class(text, name):
    with tempfile.TemporaryDirectory() as directory:
        pathlib.Path(directory, "m.proto").write_text(text)
        subprocess.run([sys.executable, "-m", "grpc_tools.protoc", "-I.", "--include_imports", "-oset", "m.proto"],
                       cwd=directory, check=True)
        files = descriptor_pb2.FileDescriptorSet.FromString(pathlib.Path(directory, "set").read_bytes())
    pool = descriptor_pool.DescriptorPool()
    for file in files.file:
        pool.Add(file)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName(name))


def cases():
    for schema, document, value in AVRO:
        value = document if value is SAME else value
        yield "AVRO", AvroSerializer(client, json.dumps(schema)), AvroDeserializer(client), document, value
    for schema, document in JSON:
        text = json.dumps(schema)
        yield "JSON", JSONSerializer(text, client), JSONDeserializer(text), document, document
    for text, name, document in PROTOBUF:
        cls = message_class(text, name)
        value = json_format.ParseDict(document, cls())
        yield "PROTOBUF", ProtobufSerializer(cls, client), ProtobufDeserializer(cls), document, value


for number, (kind, serialize, deserialize, document, value) in enumerate(cases()):
    topic = f"t{number}"
    context = SerializationContext(topic, MessageField.VALUE)
    written = serialize(value, context)
    schema = requests.get(f"{REGISTRY}/subjects/{topic}-value/versions/1").json()["schema"]
    line = {"schemaType": kind, "schema": schema, "document": document, "payload": written[5:].hex()}
    print(json.dumps(line, ensure_ascii=False, separators=(",", ":")))
    if kind == "PROTOBUF" and written[5] != 0:
        continue  # The REST proxy always writes the first message of a file.
    records = f"{REST}/v3/clusters/-/topics/{topic}/records"
    report = requests.post(records, json={"value": {"schema_version": 1, "data": document}}).json()
    if report["error_code"] != 200:
        sys.exit(f"{schema}: {report}")
    ours = base64.b64decode(requests.get(records + "?type=BINARY").json()["data"][0]["value"]["data"])
    if ours == written and len(written) == 5:
        continue  # The Python deserializer rejects an empty payload, even if its own serializer wrote it.
    want, got = deserialize(written, context), deserialize(ours, context)
    if repr(got) != repr(want):
        print(f"{schema}: sent {want!r}, but the deserializer read {got!r}", file=sys.stderr)
