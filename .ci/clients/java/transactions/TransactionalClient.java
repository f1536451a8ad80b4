import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.Future;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** kafka-clients 3 or 4 for transactions.py, which defines the requests. */
public final class TransactionalClient {
    private static final int PARTITIONS = 3;
    /** How long a read waits for records beyond the expected ones. */
    private static final Duration LINGER = Duration.ofMillis(500);

    private final String servers;
    private KafkaProducer<String, String> producer;

    private TransactionalClient(String servers) {
        this.servers = servers;
    }

    public static void main(String[] args) throws IOException {
        TransactionalClient client = new TransactionalClient(args[0]);
        BufferedReader requests = new BufferedReader(new InputStreamReader(System.in));
        for (String line = requests.readLine(); line != null; line = requests.readLine()) {
            try {
                System.out.println("ok " + String.join(" ", client.handle(List.of(line.split(" ")))));
            } catch (Exception error) {
                error.printStackTrace();
                System.out.println(("error " + error + "; cause: " + error.getCause()).replaceAll("\\s+", " "));
            }
        }
        System.exit(0);
    }

    private List<String> handle(List<String> words) throws Exception {
        switch (words.get(0)) {
            case "version" -> {
                // The class that reads this file is in another package from version 4.4 on.
                Properties build = new Properties();
                build.load(KafkaProducer.class.getResourceAsStream("/kafka/kafka-version.properties"));
                return List.of(build.getProperty("version"));
            }
            case "read" -> {
                return read(words.get(1), words.get(2), Integer.parseInt(words.get(3)));
            }
            case "init" -> init(words.get(1), words.get(2));
            case "begin" -> producer.beginTransaction();
            case "commit" -> producer.commitTransaction();
            case "abort" -> producer.abortTransaction();
            case "produce" -> produce(words.get(1), words.subList(2, words.size()));
            case "copy" -> copy(words.get(1), words.get(2), words.get(3), Integer.parseInt(words.get(4)));
            default -> throw new IllegalArgumentException("unknown request " + words.get(0));
        }
        return List.of();
    }

    private void init(String transactionalId, String timeoutMs) {
        if (producer != null) {
            producer.close(Duration.ZERO);
        }
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", servers, "transactional.id", transactionalId, "transaction.timeout.ms", timeoutMs);
        producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        producer.initTransactions();
    }

    private void produce(String topic, List<String> values) throws Exception {
        List<Future<RecordMetadata>> results = new ArrayList<>();
        for (String value : values) {
            results.add(producer.send(new ProducerRecord<>(topic, Integer.parseInt(value) % PARTITIONS, null, value)));
        }
        for (Future<RecordMetadata> result : results) {
            result.get();
        }
    }

    private KafkaConsumer<String, String> consumer(String group, String isolation) {
        Map<String, Object> settings = new HashMap<>(Map.of(
            "bootstrap.servers", servers, "isolation.level", isolation, "auto.offset.reset", "earliest",
            "enable.auto.commit", false, "fetch.max.wait.ms", 100));
        settings.put("group.id", group);
        return new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    }

    private static List<ConsumerRecord<String, String>> poll(KafkaConsumer<String, String> consumer, int count) {
        List<ConsumerRecord<String, String>> records = new ArrayList<>();
        while (records.size() < count) {
            consumer.poll(LINGER).forEach(records::add);
        }
        return records;
    }

    private void copy(String group, String source, String target, int count) throws Exception {
        try (KafkaConsumer<String, String> consumer = consumer(group, "read_committed")) {
            consumer.subscribe(List.of(source));
            List<ConsumerRecord<String, String>> records = poll(consumer, count).subList(0, count);
            producer.beginTransaction();
            produce(target, records.stream().map(ConsumerRecord::value).toList());
            OffsetAndMetadata next = new OffsetAndMetadata(records.get(count - 1).offset() + 1);
            producer.sendOffsetsToTransaction(Map.of(new TopicPartition(source, 0), next), consumer.groupMetadata());
        }
    }

    private List<String> read(String topic, String isolation, int count) {
        try (KafkaConsumer<String, String> consumer = consumer(null, isolation)) {
            consumer.assign(IntStream.range(0, PARTITIONS).mapToObj(at -> new TopicPartition(topic, at)).toList());
            List<ConsumerRecord<String, String>> records = poll(consumer, count);
            consumer.poll(LINGER).forEach(records::add);
            return records.stream().map(ConsumerRecord::value).toList();
        }
    }
}
