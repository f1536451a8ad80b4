import java.util.Map;
import java.util.TreeMap;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.coordinator.group.GroupConfig;
import org.apache.kafka.server.config.AbstractKafkaConfig;
import org.apache.kafka.server.config.DynamicConfig;
import org.apache.kafka.server.config.ServerTopicConfigSynonyms;
import org.apache.kafka.storage.internals.log.LogConfig;

/** Prints each config of Kafka: its scope, name, type, default and broker synonym, separated by tabs. */
public class Definitions {
    public static void main(String[] arguments) {
        print("topic", LogConfig.configKeys(), ServerTopicConfigSynonyms.TOPIC_CONFIG_SYNONYMS);
        print("group", GroupConfig.CONFIG_DEF.configKeys(), Map.of());
        print("broker", AbstractKafkaConfig.CONFIG_DEF.configKeys(), Map.of());
        print("dynamic", DynamicConfig.Broker.configKeys(), Map.of());
    }

    private static void print(String scope, Map<String, ConfigDef.ConfigKey> keys, Map<String, String> synonyms) {
        for (ConfigDef.ConfigKey key : new TreeMap<>(keys).values()) {
            String value = key.hasDefault() ? ConfigDef.convertToString(key.defaultValue, key.type) : null;
            String synonym = synonyms.getOrDefault(key.name, "");
            System.out.println(String.join("\t", scope, key.name, key.type.name(), value == null ? "" : value, synonym));
        }
    }
}
