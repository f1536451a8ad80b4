import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.google.protobuf.Message;
import io.confluent.kafka.schemaregistry.avro.AvroSchema;
import io.confluent.kafka.schemaregistry.avro.AvroSchemaUtils;
import io.confluent.kafka.schemaregistry.client.CachedSchemaRegistryClient;
import io.confluent.kafka.schemaregistry.client.rest.entities.SchemaReference;
import io.confluent.kafka.schemaregistry.protobuf.ProtobufSchema;
import io.confluent.kafka.schemaregistry.protobuf.ProtobufSchemaUtils;
import io.confluent.kafka.serializers.KafkaAvroDeserializer;
import io.confluent.kafka.serializers.KafkaAvroSerializer;
import io.confluent.kafka.serializers.protobuf.KafkaProtobufDeserializer;
import io.confluent.kafka.serializers.protobuf.KafkaProtobufSerializer;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;

/** Runs Confluent's serializers for node/e2e/schema_clients/test_clients.py, which describes the commands. */
public class Serializers {
    private static final ObjectMapper JSON = new ObjectMapper();

    public static void main(String[] arguments) throws Exception {
        for (JsonNode command : JSON.readTree(System.in)) {
            Object result;
            try {
                result = run(arguments[0], command);
            } catch (Exception error) {
                result = Map.of("error", error + ": " + error.getCause());
            }
            System.out.write(JSON.writeValueAsBytes(result));
            System.out.println();
        }
    }

    private static Object run(String url, JsonNode command) throws Exception {
        if (command.has("print")) {
            return Map.of("text", new ProtobufSchema(command.get("print").asText()).canonicalString());
        }
        boolean isAvro = command.get("type").asText().equals("AVRO");
        if (command.has("data")) {
            return Map.of("value", JSON.readTree(read(url, isAvro, command)));
        }
        return Map.of("data", HexFormat.of().formatHex(write(url, isAvro, command)));
    }

    private static byte[] write(String url, boolean isAvro, JsonNode command) throws Exception {
        String topic = command.get("topic").asText();
        String text = command.get("schema").asText();
        String name = command.at("/reference/name").asText();
        String referenced = command.at("/reference/schema").asText();
        List<SchemaReference> references = List.of(new SchemaReference(name, name, 1));
        if (!isAvro) {
            ProtobufSchema schema = new ProtobufSchema(text, references, Map.of(name, referenced), null, null);
            try (KafkaProtobufSerializer<Message> serializer = new KafkaProtobufSerializer<>()) {
                serializer.configure(Map.of("schema.registry.url", url), false);
                return serializer.serialize(topic, (Message) ProtobufSchemaUtils.toObject(command.get("value"), schema));
            }
        }
        // The serializer looks up the record's schema, which has the referenced type inside it.
        AvroSchema schema = new AvroSchema(text, references, Map.of(name, referenced), null);
        CachedSchemaRegistryClient client = new CachedSchemaRegistryClient(url, 10);
        client.register(name, new AvroSchema(referenced));
        client.register(topic + "-value", schema);
        try (KafkaAvroSerializer serializer = new KafkaAvroSerializer()) {
            serializer.configure(Map.of("schema.registry.url", url, "auto.register.schemas", false), false);
            return serializer.serialize(topic, AvroSchemaUtils.toObject(command.get("value"), schema));
        }
    }

    private static byte[] read(String url, boolean isAvro, JsonNode command) throws Exception {
        String topic = command.get("topic").asText();
        byte[] data = HexFormat.of().parseHex(command.get("data").asText());
        if (isAvro) {
            try (KafkaAvroDeserializer deserializer = new KafkaAvroDeserializer()) {
                deserializer.configure(Map.of("schema.registry.url", url), false);
                return AvroSchemaUtils.toJson(deserializer.deserialize(topic, data));
            }
        }
        try (KafkaProtobufDeserializer<Message> deserializer = new KafkaProtobufDeserializer<>()) {
            deserializer.configure(Map.of("schema.registry.url", url), false);
            return ProtobufSchemaUtils.toJson(deserializer.deserialize(topic, data));
        }
    }
}
