// Logs three events with the library that the argument names. See suites/loggers.py.
import { createRequire } from "node:module";

// The packages are in the working directory.
const require = createRequire(`${process.cwd()}/`);
const options = process.argv[2] === "pino-ecs" ? require("@elastic/ecs-pino-format").ecsFormat() : {};
const log = require("pino")(options);
log.info({ port: 8080 }, "started");
log.warn({ table: "order items" }, "slow query");
log.error({ err: new Error("refused") }, "no route");
