import test from "node:test";
import { KafkaContainer } from "@testcontainers/kafka";
import { checkRoundTrip, checkSubjects } from "./checks.js";

test("orders in a container", async () => {
  await using kafka = await new KafkaContainer("moldau:0.4.0")
    .withExposedPorts(8081)
    .withCopyFilesToContainer([{ source: "../kafka.yaml", target: "/kafka.yaml" }])
    .withEnvironment({ MOLDAU_APPLY: "/kafka.yaml" })
    .start();
  // Version 12.2 of the module returns before any broker is ready.
  await kafka.exec(["sh", "-c", "until wget -q --spider 127.0.0.1:9080/readyz; do sleep 0.1; done"]);

  await checkRoundTrip(`${kafka.getHost()}:${kafka.getMappedPort(9093)}`);
  await checkSubjects(`http://${kafka.getHost()}:${kafka.getMappedPort(8081)}`);
});
