import kafkajs from "kafkajs";

const brokers = process.argv[2] ?? "localhost:9092";
const topic = "hello-node";
const kafka = new kafkajs.Kafka({ brokers: [brokers], logLevel: kafkajs.logLevel.ERROR });

const producer = kafka.producer();
await producer.connect();
// send() waits for the acknowledgement.
await producer.send({ topic, messages: ["tea", "coffee", "cocoa"].map((item) => ({ key: "alice", value: item })) });
await producer.disconnect();

const consumer = kafka.consumer({ groupId: "node-readers", maxWaitTimeInMs: 500 });
await consumer.connect();
await consumer.subscribe({ topics: [topic], fromBeginning: true });
let received = 0;
await new Promise((resolve, reject) => {
  const eachMessage = async ({ message }) => {
    console.log(`offset ${message.offset}: ${message.key} ordered ${message.value}`);
    received++;
    if (received === 3) {
      resolve();
    }
  };
  consumer.run({ eachMessage }).catch(reject);
});
await consumer.disconnect(); // Waits for the current batch and its commit.
