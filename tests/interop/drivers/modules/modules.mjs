// Prints how Testcontainers' Node module starts each image: a JSON object a line. Arguments: HOST HOSTNAME. No engine is asked.
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { createRequire } from "node:module";

const [host, hostname] = process.argv.slice(2);
const require = createRequire(`${process.cwd()}/`);
const { KafkaContainer } = require("@testcontainers/kafka");

async function print(name, container) {
  const files = [];
  const started = {
    getHost: () => host,
    getMappedPort: (port) => port,
    copyContentToContainer: async (all) => {
      files.push(...all);
      throw new Error("copied"); // What follows needs an engine.
    },
  };
  await container.beforeContainerCreated();
  const { Entrypoint: entrypoint, Cmd: command } = container.createOpts;
  await container.containerStarted(started, { hostname }).catch((error) => {
    if (error.message !== "copied") throw error;
  });
  const { content: script, target: path } = files[0];
  // The module waits for its ports; any line that says so will do here.
  const line = "Kafka Server started";
  const copied = container.contentsToCopy.map(({ content, target }) => [target, content.toString("base64")]);
  const { environment } = container;
  console.log(JSON.stringify({ name, entrypoint, command, environment, path, script, line, port: 9093, files: Object.fromEntries(copied) }));
}

// A certificate of the container's own, as Java makes it.
function keystore(passphrase) {
  const folder = mkdtempSync("/tmp/keystore-");
  const file = `${folder}/server.p12`;
  const name = ["-alias", "server", "-dname", `CN=${hostname}`, "-ext", `SAN=ip:${host}`, "-keyalg", "RSA"];
  execFileSync("keytool", ["-genkeypair", "-storetype", "PKCS12", "-keystore", file, "-storepass", passphrase, ...name], { stdio: "pipe" });
  const content = readFileSync(file);
  rmSync(folder, { recursive: true });
  return { content, passphrase };
}

await print("node cp-kafka, KRaft", new KafkaContainer("confluentinc/cp-kafka:8.0.0"));
await print("node cp-kafka, older tag, KRaft", new KafkaContainer("confluentinc/cp-kafka:7.3.2").withKraft());
await print("node cp-kafka, ZooKeeper", new KafkaContainer("confluentinc/cp-kafka:7.99.0"));
await print(
  "node cp-kafka, logins",
  new KafkaContainer("confluentinc/cp-kafka:8.0.0").withSaslSslListener({
    port: 9096,
    sasl: { mechanism: "SCRAM-SHA-512", user: { name: "anna", password: "annas-secret" } },
    keystore: keystore("stores-secret"),
  }),
);
