"""Authenticates with librdkafka and the key=value arguments, sends requests for stay.ms, and exits on any error."""
import os
import sys
import time

from confluent_kafka import KafkaException, Producer


def fail(error):
    print(error, flush=True)
    os._exit(1)


settings = dict(argument.split("=", 1) for argument in sys.argv[1:])
stay, end = int(settings.pop("stay.ms")) / 1000, None
client = Producer(settings, error_cb=fail)
while end is None or time.time() < end:
    try:
        client.list_topics(timeout=0.5)
        end = end or time.time() + stay
    except KafkaException:
        pass
    client.poll(0.1)
