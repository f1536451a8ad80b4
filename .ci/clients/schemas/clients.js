// Runs Confluent's or kafkajs's registry client for node/e2e/schema_clients/test_clients.py, which describes the
// commands. Each command gets a new client, so that none finds a schema in its own cache.

const [name, url] = process.argv.slice(2);

function confluent({ topic, type, schema, reference, descriptors, value, data }) {
  const library = require("@confluentinc/schemaregistry");
  const protobuf = require("@bufbuild/protobuf");
  const { FileDescriptorSetSchema } = require("@bufbuild/protobuf/wkt");
  const client = new library.SchemaRegistryClient({ baseURLs: [url] });
  const prefix = { AVRO: "Avro", JSON: "Json", PROTOBUF: "Protobuf" }[type];
  const create = (role, config) => new library[prefix + role](client, library.SerdeType.VALUE, config);
  return {
    async write() {
      if (type === "PROTOBUF") {
        const files = protobuf.fromBinary(FileDescriptorSetSchema, Buffer.from(descriptors, "hex"));
        const message = protobuf.createFileRegistry(files).getMessage("shop.Order");
        const serializer = create("Serializer", { autoRegisterSchemas: true });
        serializer.registry.add(message);
        return serializer.serialize(topic, protobuf.fromJson(message, value));
      }
      await client.register(reference.name, { schemaType: type, schema: reference.schema });
      const references = [{ name: reference.name, subject: reference.name, version: 1 }];
      await client.register(`${topic}-value`, { schemaType: type, schema, references });
      return create("Serializer", { useLatestVersion: true, validate: true }).serialize(topic, value);
    },
    read: () => create("Deserializer", { validate: true }).deserialize(topic, Buffer.from(data, "hex")),
  };
}

function kafkajs({ topic, type, schema, reference, value, data }) {
  const { SchemaRegistry } = require("@kafkajs/confluent-schema-registry");
  const registry = new SchemaRegistry({ host: url });
  return {
    async write() {
      await registry.register({ type, schema: reference.schema }, { subject: reference.name });
      const references = [{ name: reference.name, subject: reference.name, version: 1 }];
      const { id } = await registry.register({ type, schema, references }, { subject: `${topic}-value` });
      return registry.encode(id, value);
    },
    read: () => registry.decode(Buffer.from(data, "hex")),
  };
}

async function main() {
  for (const command of JSON.parse(require("node:fs").readFileSync(0, "utf8"))) {
    const client = { confluent, kafkajs }[name](command);
    let result;
    try {
      result = command.data ? { value: await client.read() } : { data: (await client.write()).toString("hex") };
    } catch (error) {
      result = { error: error.message };
    }
    console.log(JSON.stringify(result, (key, it) => (key === "$typeName" ? undefined : it)));
  }
}

main();
