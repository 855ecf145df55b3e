"""Runs the librdkafka consumer of mirror_test.go, with the input and output of MirrorClients.java."""

import sys

from confluent_kafka import Consumer, KafkaException

for line in sys.stdin:
    group, address, count = line.split()
    consumer = Consumer({
        "bootstrap.servers": address, "group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False,
    })
    consumer.subscribe(["orders"])
    values = []
    while len(values) < int(count):
        message = consumer.poll()
        if message.error():
            raise KafkaException(message.error())
        values.append(message.value().decode())
    consumer.commit(asynchronous=False)
    consumer.close()
    print(*values, flush=True)
