"""Runs the librdkafka share consumer of queue_test.go. QueueClients.java describes the input and the output."""

import sys
import time

from confluent_kafka import AcknowledgeType, ShareConsumer

for line in sys.stdin:
    group, address, count = line.split()
    consumer = ShareConsumer(
        {"bootstrap.servers": address, "group.id": group, "share.acknowledgement.mode": "explicit"}
    )
    consumer.subscribe(["jobs"])
    deliveries, released_at = [], 0
    while len(deliveries) < int(count):
        for message in consumer.poll(0.1):
            value, n = message.value().decode(), message.delivery_count()
            waited = f" {int((time.monotonic() - released_at) * 1000)}" if n > 1 else ""
            deliveries.append(f"{value}/{n}{waited}")
            fails = value == "retry" and n < 3
            if fails:
                released_at = time.monotonic()
            consumer.acknowledge(message, AcknowledgeType.RELEASE if fails else AcknowledgeType.ACCEPT)
        consumer.commit_sync(30)
    consumer.close()
    print(*deliveries, flush=True)
