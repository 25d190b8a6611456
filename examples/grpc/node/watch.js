// Prints all ConfigMaps of a namespace, and then every change. docs/guides/grpc.md says how to run it.
// deno-lint-ignore-file no-undef no-process-global
const { readFileSync } = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");
const { promisify } = require("node:util");
const grpc = require("@grpc/grpc-js");
const { loadSync } = require("@grpc/proto-loader");

const options = { includeDirs: [process.env.PROTO_DIR], longs: String, enums: String, defaults: true };
const api = grpc.loadPackageDefinition(loadSync("steersman/v1/objects.proto", options)).steersman.v1;

// For a client certificate, use `createSsl(ca, key, certificate)` without a token.
const credentials = grpc.credentials.combineChannelCredentials(
  grpc.credentials.createSsl(readFileSync("ca.crt")),
  grpc.credentials.createFromMetadataGenerator((_, done) => {
    const metadata = new grpc.Metadata(); // read the token for each call, because it is rotated
    metadata.set("authorization", `Bearer ${readFileSync("token", "utf8").trim()}`);
    done(null, metadata);
  }),
);
const objects = new api.Objects(process.env.SERVER, credentials, {
  "grpc.max_receive_message_length": 64 << 20,
  "grpc.keepalive_time_ms": 10_000, // detects a dead connection under an idle watch
  "grpc.ssl_target_name_override": "kubernetes", // Node.js needs a host name; every member has this name
});
const call = (method, request) => promisify(objects[method]).call(objects, request, { deadline: Date.now() + 30_000 });

async function list(query) {
  let page = { continueToken: "" };
  do {
    page = await call("List", { ...query, limit: 20, continueToken: page.continueToken });
    for (const item of JSON.parse(page.items)) console.log("LISTED", item.metadata.name);
  } while (page.continueToken);
  return page.revision;
}

async function follow(query) {
  const { OUT_OF_RANGE, UNAVAILABLE, DEADLINE_EXCEEDED, CANCELLED, INTERNAL } = grpc.status;
  let revision = null;
  for (;;) {
    try {
      revision ??= await list(query);
      for await (const response of objects.Watch({ ...query, revision, bookmarks: true })) {
        for (const { kind, object } of response.events) {
          if (kind !== "BOOKMARK") console.log(kind, JSON.parse(object.json).metadata.name);
        }
        revision = response.revision;
      }
    } catch (error) {
      const temporary = [UNAVAILABLE, DEADLINE_EXCEEDED, CANCELLED, INTERNAL].includes(error.code);
      if (error.code === OUT_OF_RANGE) revision = null;
      else if (!temporary && !statusOf(error)?.retryAfterSeconds) throw error;
      console.error("retrying:", error.details);
    }
    await sleep(1000);
  }
}

function statusOf(error) {
  const trailer = error.metadata?.get("grpc-status-details-bin")[0];
  return trailer && api.ErrorTrailer.deserialize(trailer).details[0].status;
}

follow({ type: { resource: "configmaps" }, namespace: process.argv[2] }).catch((error) => {
  const status = statusOf(error);
  console.error(status ? `${status.reason}: ${status.message}` : error);
  process.exit(1);
});
