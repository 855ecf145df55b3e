import sys

from confluent_kafka import Consumer, KafkaException, Producer

brokers = sys.argv[1] if len(sys.argv) > 1 else "localhost:9092"
topic = "hello-python"


def check_delivery(error, record):
    if error:
        raise KafkaException(error)


producer = Producer({"bootstrap.servers": brokers, "enable.idempotence": True})
for item in ["tea", "coffee", "cocoa"]:
    producer.produce(topic, key="alice", value=item, on_delivery=check_delivery)
producer.flush()  # Waits for the acknowledgements.

consumer = Consumer({
    "bootstrap.servers": brokers,
    "group.id": "python-readers",
    "group.protocol": "consumer",
    "auto.offset.reset": "earliest",
})
consumer.subscribe([topic])
received = 0
while received < 3:
    record = consumer.poll(1.0)
    if record is None:
        continue
    if record.error():
        raise KafkaException(record.error())
    print(f"offset {record.offset()}: {record.key().decode()} ordered {record.value().decode()}")
    received += 1
consumer.close()  # Commits the offsets.
