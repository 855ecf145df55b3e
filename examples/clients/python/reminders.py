"""Needs the topics and the group of docs/guides/from-rabbitmq-and-sqs.md."""

import sys

from confluent_kafka import AcknowledgeType, KafkaException, Producer, ShareConsumer

brokers = sys.argv[1] if len(sys.argv) > 1 else "localhost:9092"


def check_delivery(error, record):
    if error:
        raise KafkaException(error)


producer = Producer({
    "bootstrap.servers": brokers,
    "enable.idempotence": True,
    "partitioner": "murmur2_random",  # Puts a key into the same partition as Java and franz-go do.
    "on_delivery": check_delivery,
})
producer.produce("jobs.delayed", key="order-1", value="remind alice", headers={"deliver-after": "2s"})
producer.produce("jobs.delayed", key="order-2", value="remind bob", headers={"deliver-after": "2s"})
producer.produce("jobs.delayed", key="order-1", value=None)  # A null value cancels the reminder.
producer.flush()

consumer = ShareConsumer({
    "bootstrap.servers": brokers,
    "group.id": "workers",
    "share.acknowledgement.mode": "explicit",
})
consumer.subscribe(["jobs"])
done = False
while not done:
    for job in consumer.poll(1.0):
        if job.error():
            raise KafkaException(job.error())
        print(f"{job.value().decode()}, delivery {job.delivery_count()}")
        done = job.delivery_count() > 1  # The first attempt simulates a failure.
        # The broker delivers a released job again after the group's back-off.
        consumer.acknowledge(job, AcknowledgeType.ACCEPT if done else AcknowledgeType.RELEASE)
    for error in consumer.commit_sync(30).values():
        if error:
            raise KafkaException(error)
consumer.close()
