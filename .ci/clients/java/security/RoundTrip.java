import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.Metric;
import org.apache.kafka.common.MetricName;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The Java client for security.py, which defines the arguments and the output. */
public final class RoundTrip {
    public static void main(String[] arguments) throws Exception {
        String topic = arguments[0];
        int count = Integer.parseInt(arguments[1]);
        var settings = new Properties();
        settings.putAll(Map.of("group.id", topic, "auto.offset.reset", "earliest", "enable.auto.commit", "false",
            "isolation.level", "read_committed", "fetch.max.wait.ms", "100"));
        for (String setting : List.of(arguments).subList(2, arguments.length)) {
            String[] parts = setting.split("=", 2);
            settings.put(parts[0], parts[1]);
        }
        String key = "k".repeat(Integer.parseInt(settings.getProperty("test.key.bytes", "1")));
        int pause = Integer.parseInt(settings.getProperty("test.pause.ms", "0"));
        boolean transactional = settings.containsKey("transactional.id");

        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
                var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            if (transactional) {
                producer.initTransactions();
                producer.beginTransaction();
            }
            int read = 0;
            var sent = new ArrayList<Future<?>>();
            for (int number = 0; number < count; number++) {
                sent.add(producer.send(new ProducerRecord<>(topic, key, Integer.toString(number))));
                if (number == 0) {
                    sent.get(0).get();
                }
                if (pause > 0) {
                    Thread.sleep(pause);
                    read += poll(consumer, Duration.ZERO);
                }
            }
            for (var result : sent) {
                result.get();
            }
            if (transactional) {
                var offsets = Map.of(new TopicPartition(topic, 0), new OffsetAndMetadata(0));
                producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
                producer.commitTransaction();
            }
            while (read < count) {
                read += poll(consumer, Duration.ofSeconds(1));
            }
            consumer.commitSync();
            report("producer.throttle.ms", producer.metrics(), "produce-throttle-time-max");
            report("consumer.throttle.ms", consumer.metrics(), "fetch-throttle-time-max");
            report("producer.reauthentications", producer.metrics(), "successful-reauthentication-total");
            report("consumer.reauthentications", consumer.metrics(), "successful-reauthentication-total");
        }
    }

    private static int poll(KafkaConsumer<String, String> consumer, Duration timeout) {
        var records = consumer.poll(timeout);
        records.forEach(record -> System.out.println(record.value()));
        return records.count();
    }

    private static void report(String label, Map<MetricName, ? extends Metric> metrics, String name) {
        var found = metrics.keySet().stream().filter(it -> it.name().equals(name)).findAny().orElseThrow();
        System.out.println(label + "=" + ((Number) metrics.get(found).metricValue()).longValue());
    }
}
