import java.io.IOException;
import java.io.UncheckedIOException;
import java.time.Duration;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.CooperativeStickyAssignor;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.SubscriptionPattern;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** A group member. node/e2e/consumer_protocol/member.py describes its arguments and its output. */
public class GroupMember implements ConsumerRebalanceListener {
    @Override
    public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
        partitions.forEach(it -> System.out.println("assigned " + it.topic() + ":" + it.partition()));
    }

    @Override
    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
        partitions.forEach(it -> System.out.println("revoked " + it.topic() + ":" + it.partition()));
    }

    /** Commits the records, and returns whether that succeeded. */
    static boolean commit(KafkaConsumer<String, String> consumer, KafkaProducer<String, String> producer, String target,
            ConsumerRecords<String, String> records) {
        try {
            if (producer == null) {
                consumer.commitSync(records.nextOffsets());
                return true;
            }
            producer.beginTransaction();
            records.forEach(record -> producer.send(new ProducerRecord<>(target, record.value())));
            producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
            producer.commitTransaction();
            return true;
        } catch (KafkaException error) {
            if (producer != null) {
                producer.abortTransaction();
                records.partitions().forEach(it -> consumer.seek(it, records.records(it).get(0).offset()));
            }
            return false;
        }
    }

    public static void main(String[] arguments) {
        String group = arguments[1];
        String subscription = arguments[3];
        String target = arguments[5];
        Map<String, Object> settings = new HashMap<>(Map.of(
                "bootstrap.servers", arguments[0], "group.id", group, "group.protocol", arguments[2],
                "enable.auto.commit", false, "auto.offset.reset", "earliest", "fetch.max.wait.ms", 100));
        if (arguments[2].equals("classic")) {
            settings.put("partition.assignment.strategy", CooperativeStickyAssignor.class.getName());
            settings.put("heartbeat.interval.ms", 500);
        }
        if (!arguments[4].isEmpty()) {
            settings.put("group.instance.id", arguments[4]);
        }
        KafkaProducer<String, String> producer = null;
        if (!target.isEmpty()) {
            String id = group + "-" + ProcessHandle.current().pid();
            Map<String, Object> own = Map.of("bootstrap.servers", arguments[0], "transactional.id", id);
            producer = new KafkaProducer<>(own, new StringSerializer(), new StringSerializer());
            producer.initTransactions();
        }
        Thread input = new Thread(() -> {
            try {
                System.in.readAllBytes();
            } catch (IOException error) {
                throw new UncheckedIOException(error);
            }
        });
        input.setDaemon(true);
        input.start();
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            if (subscription.startsWith("^")) {
                consumer.subscribe(new SubscriptionPattern(subscription), new GroupMember());
            } else {
                consumer.subscribe(List.of(subscription), new GroupMember());
            }
            while (input.isAlive()) {
                ConsumerRecords<String, String> records = consumer.poll(Duration.ofMillis(100));
                if (!records.isEmpty()) {
                    String kind = commit(consumer, producer, target, records) ? "committed " : "uncommitted ";
                    records.forEach(record -> System.out.println(kind + record.value()));
                }
            }
        }
    }
}
