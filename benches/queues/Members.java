import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.ReentrantReadWriteLock;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Share consumers with default settings that drain backlogs of one partition.
 *
 * <p>Arguments: SERVERS REPLICAS MEMBERS RECORDS BYTES ROUNDS. Prints each round's acknowledged records per second.
 */
public final class Members {
    private static final String NAME = "queue";
    private static final Duration TIMEOUT = Duration.ofMinutes(10);
    /** The members poll under the read lock, so the write lock stops them while a backlog is written. */
    private static final ReentrantReadWriteLock POLLING = new ReentrantReadWriteLock(true);
    private static final AtomicLong ACKNOWLEDGED = new AtomicLong();

    private interface Condition {
        boolean holds() throws Exception;
    }

    private Members() {}

    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        String servers = args[0];
        int members = Integer.parseInt(args[2]);
        int records = Integer.parseInt(args[3]);
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", servers))) {
            admin.createTopics(List.of(new NewTopic(NAME, 1, Short.parseShort(args[1])))).all().get();
            var earliest = new ConfigEntry("share.auto.offset.reset", "earliest");
            var changes = List.of(new AlterConfigOp(earliest, AlterConfigOp.OpType.SET));
            var group = new ConfigResource(ConfigResource.Type.GROUP, NAME);
            admin.incrementalAlterConfigs(Map.of(group, changes)).all().get();
            var consumers = Stream.generate(() -> newConsumer(servers)).limit(members).toList();
            consumers.forEach(consumer -> new Thread(() -> consume(consumer)).start());
            await("the assignments", 500, () -> assignedMembers(admin) == members);
        }
        for (int round = 0; round < Integer.parseInt(args[5]); round++) {
            POLLING.writeLock().lock();
            produce(servers, records, Integer.parseInt(args[4]));
            long target = (round + 1L) * records;
            long started = System.nanoTime();
            POLLING.writeLock().unlock();
            await("the acknowledgements", 1, () -> ACKNOWLEDGED.get() >= target);
            System.out.println("rate " + records * 1e9 / (System.nanoTime() - started));
        }
        Runtime.getRuntime().halt(0);
    }

    private static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    private static void await(String what, long pauseMillis, Condition condition) throws Exception {
        long deadline = System.nanoTime() + TIMEOUT.toNanos();
        while (!condition.holds()) {
            if (System.nanoTime() > deadline) {
                throw new IllegalStateException("timed out waiting for " + what);
            }
            Thread.sleep(pauseMillis);
        }
    }

    private static long assignedMembers(Admin admin) throws Exception {
        if (admin.listGroups().all().get().isEmpty()) {
            return 0;
        }
        var members = admin.describeShareGroups(List.of(NAME)).all().get().get(NAME).members();
        return members.stream().filter(member -> !member.assignment().topicPartitions().isEmpty()).count();
    }

    private static void produce(String servers, int records, int bytes) {
        byte[] value = new byte[bytes];
        new Random().nextBytes(value);
        Map<String, Object> settings = Map.of("bootstrap.servers", servers);
        try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
            for (int record = 0; record < records; record++) {
                producer.send(new ProducerRecord<>(NAME, value), (metadata, error) -> {
                    if (error != null) {
                        fail(error);
                    }
                });
            }
        }
    }

    private static KafkaShareConsumer<byte[], byte[]> newConsumer(String servers) {
        Map<String, Object> settings = Map.of("bootstrap.servers", servers, "group.id", NAME);
        return new KafkaShareConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    private static void consume(KafkaShareConsumer<byte[], byte[]> consumer) {
        consumer.setAcknowledgementCommitCallback((offsets, error) -> {
            if (error == null) {
                offsets.values().forEach(acknowledged -> ACKNOWLEDGED.addAndGet(acknowledged.size()));
            }
        });
        consumer.subscribe(List.of(NAME));
        while (true) {
            POLLING.readLock().lock();
            consumer.poll(Duration.ofMillis(100));
            POLLING.readLock().unlock();
        }
    }
}
