import java.time.Duration;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** The worker of node/e2e/queues/workers.py with the Java client. */
public final class QueueWorker {
    private QueueWorker() {}

    public static void main(String[] args) {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", args[0],
            "group.id", args[2],
            "share.acknowledgement.mode", "explicit",
            "share.acquire.mode", "record_limit",
            "max.poll.records", 20);
        // The client returns a renewed record again from a later poll.
        Set<String> renewed = new HashSet<>();
        try (var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(args[1]));
            while (true) {
                List<String> finished = new ArrayList<>();
                for (ConsumerRecord<String, String> record : consumer.poll(Duration.ofMillis(500))) {
                    String delivery = record.value() + " " + record.deliveryCount().orElseThrow();
                    boolean isNew = !renewed.remove(delivery);
                    if (isNew) {
                        System.out.println("received " + delivery);
                    }
                    AcknowledgeType type = choose(record, isNew);
                    if (type == AcknowledgeType.RENEW) {
                        renewed.add(delivery);
                    } else if (type != AcknowledgeType.RELEASE) {
                        finished.add(delivery);
                    }
                    consumer.acknowledge(record, type);
                }
                if (consumer.commitSync().values().stream().allMatch(Optional::isEmpty)) {
                    finished.forEach(delivery -> System.out.println("finished " + delivery));
                }
            }
        }
    }

    private static AcknowledgeType choose(ConsumerRecord<String, String> record, boolean isNew) {
        boolean isFirst = record.deliveryCount().orElseThrow() == 1;
        return switch (record.value().split("-")[0]) {
            case "reject" -> AcknowledgeType.REJECT;
            case "poison" -> AcknowledgeType.RELEASE;
            case "retry" -> isFirst ? AcknowledgeType.RELEASE : AcknowledgeType.ACCEPT;
            case "slow" -> isNew ? AcknowledgeType.RENEW : AcknowledgeType.ACCEPT;
            default -> AcknowledgeType.ACCEPT;
        };
    }
}
