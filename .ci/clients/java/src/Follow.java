import java.time.Duration;
import java.util.List;
import java.util.Properties;
import java.util.StringJoiner;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;

/** A member for node/e2e/clients/test_groups.py: {@code ADDRESS follow TOPIC GROUP [SETTING=VALUE...]}. */
final class Follow {
    private Follow() {}

    public static void main(String[] arguments) throws Exception {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", arguments[0]);
        settings.put("group.id", arguments[3]);
        settings.put("enable.auto.commit", "false");
        settings.put("auto.offset.reset", "earliest");
        settings.put("session.timeout.ms", "6000");
        settings.put("heartbeat.interval.ms", "1000");
        for (String setting : List.of(arguments).subList(4, arguments.length)) {
            settings.put(setting.split("=")[0], setting.split("=")[1]);
        }
        try (KafkaConsumer<String, String> consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(arguments[2]));
            while (!toldToEnd()) {
                ConsumerRecords<String, String> found = consumer.poll(Duration.ofMillis(200));
                if (found.isEmpty()) {
                    continue;
                }
                StringJoiner read = new StringJoiner(", ", "{\"read\": [", "]}");
                for (ConsumerRecord<String, String> each : found) {
                    read.add("[" + each.partition() + ", " + each.value() + "]");
                }
                System.out.println(read);
                try {
                    consumer.commitSync();
                } catch (KafkaException error) {
                    System.err.println("not committed: " + error);
                }
            }
        }
    }

    /** Whoever started it writes one byte: Java does not notice the end of its input without reading. */
    private static boolean toldToEnd() throws java.io.IOException {
        return System.in.available() > 0;
    }
}
