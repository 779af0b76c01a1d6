// Registers a schema of each format, encodes an order with it, and decodes the values of another client.
import { SchemaRegistry, SchemaType } from "@kafkajs/confluent-schema-registry";

const { host, auth, schemas, order, values } = JSON.parse(process.argv[2]);
const result = { encoded: {}, decoded: {} };
for (const [log, schema] of Object.entries(schemas)) {
  const decoded = await new SchemaRegistry({ host, auth }).decode(Buffer.from(values[log], "hex"));
  result.decoded[log] = { customer: decoded.customer, total: decoded.total };
  const registry = new SchemaRegistry({ host, auth });
  const type = SchemaType[log.toUpperCase()];
  const { id } = await registry.register({ type, schema }, { subject: `${log}-value` });
  result.encoded[log] = (await registry.encode(id, order)).toString("hex");
}
console.log(JSON.stringify(result));
