"""The librdkafka clients of the benchmark group "frozen". startProgram in frozen_clients.go describes the protocol."""
import functools
import os
import sys
import threading

from confluent_kafka import Consumer, KafkaError, Producer

count, partitions = int(sys.argv[2]), int(sys.argv[3])
produced_topic, consumed_topic = sys.argv[4:6]


def emit(*words):
    os.write(1, (" ".join(map(str, words)) + "\n").encode())


def on_error(error):
    # Some applications exit when all brokers are down, so one frozen broker must not cause that event.
    if error.fatal() or error.code() == KafkaError._ALL_BROKERS_DOWN:
        emit("error", error)


def on_delivery(index, error, message):
    if error:
        emit("error", error)
    else:
        emit("producer", index, message.partition(), message.value().decode())


def poll_delivery_reports(producer):
    while True:
        producer.poll(1)


def consume(index):
    consumer = Consumer(config | {"group.id": f"librdkafka-{index}"})
    consumer.subscribe([consumed_topic])
    while True:
        message = consumer.poll(1)
        if message is None:
            continue
        if message.error():  # librdkafka retries automatically.
            print(message.error(), file=sys.stderr)
        else:
            emit("consumer", index, message.partition(), message.value().decode())


threading.excepthook = lambda failure: emit("error", repr(failure.exc_value))
config = {"bootstrap.servers": sys.argv[1], "error_cb": on_error} | dict(s.split("=", 1) for s in sys.argv[6:])
producers = [Producer(config) for _ in range(count)]
for index, producer in enumerate(producers):
    threading.Thread(target=poll_delivery_reports, args=(producer,), daemon=True).start()
    threading.Thread(target=consume, args=(index,), daemon=True).start()
for tick in sys.stdin:
    for index, producer in enumerate(producers):
        for partition in range(partitions):
            producer.produce(produced_topic, tick.strip(), partition=partition,
                             on_delivery=functools.partial(on_delivery, index))
os._exit(0)
