"""The librdkafka client of test/faults/cluster. The type program in client_test.go describes its protocol."""
import functools
import os
import sys
import threading

from confluent_kafka import Consumer, Producer

bootstrap, timeout, topics = sys.argv[1], int(sys.argv[2]), sys.argv[3:]


def unless_defaults(settings):
    return settings if timeout else {}


common = {"bootstrap.servers": bootstrap} | unless_defaults({
    "socket.timeout.ms": timeout,
    "socket.connection.setup.timeout.ms": timeout,
    "reconnect.backoff.max.ms": 500,
    "topic.metadata.refresh.interval.ms": timeout,
}) | dict(line.split("=", 1) for line in os.environ.get("LIBRDKAFKA_SETTINGS", "").splitlines())
producer = Producer(common | unless_defaults({"request.timeout.ms": timeout}) | {
    "enable.idempotence": True,
    "message.timeout.ms": 0,
    "compression.type": "zstd",
})
consumer = Consumer(common | {
    "group.id": "librdkafka",
    "auto.offset.reset": "earliest",
    "check.crcs": True,
} | unless_defaults({
    "heartbeat.interval.ms": 1000,
    "session.timeout.ms": 2 * timeout,
    "max.poll.interval.ms": 2 * timeout,
}))


def emit(*words):
    os.write(1, (" ".join(map(str, words)) + "\n").encode())


def on_delivery(ticket, error, message):
    if error:
        emit("produce:", error)
    else:
        emit("acked", ticket, message.offset())


def poll_delivery_reports():
    while True:
        producer.poll(1)


def consume():
    consumer.subscribe(topics)
    while True:
        m = consumer.poll(1)
        if m is None:
            continue
        if m.error():  # librdkafka retries automatically.
            print(m.error(), file=sys.stderr)
            continue
        header = ",".join(f"{name}={value.decode()}" for name, value in m.headers() or [])
        emit("read", m.offset(), m.topic(), m.partition(), (m.key() or b"-").decode(), header or "-", m.value().decode())


threading.excepthook = lambda failure: emit(repr(failure.exc_value))
for work in poll_delivery_reports, consume:
    threading.Thread(target=work, daemon=True).start()
for line in sys.stdin:
    ticket, topic, partition, key, header, value = line[:-1].split(" ", 5)
    producer.produce(topic, value, None if key == "-" else key, int(partition),
                     headers=[] if header == "-" else [tuple(header.split("="))],
                     on_delivery=functools.partial(on_delivery, ticket))
