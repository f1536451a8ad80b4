import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import org.apache.kafka.clients.producer.Callback;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** The workloads `transact` and `stream` of client.py with the Java client. Arguments and output are the same. */
public final class Producers {
    private static final int PARTITIONS = 3;
    /** How many consecutive records of a stream go to one partition. */
    private static final int RUN_LENGTH = 500;
    private static final Callback EXIT_ON_ERROR = (metadata, error) -> {
        if (error != null) {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
    };

    /** Produces until a deadline of {@code System.nanoTime}, and returns the bytes of the values. */
    private interface Workload {
        long runUntil(long deadline);
    }

    public static void main(String[] args) {
        try {
            String bootstrap = args[1];
            String topic = args[2];
            int parameter = Integer.parseInt(args[5]);
            List<Workload> workloads = new ArrayList<>();
            if (args[0].equals("stream")) {
                workloads.add(stream(producer(bootstrap, parameter > 0 ? topic : null), topic, parameter * 1_000_000L));
            } else {
                for (int number = 0; number < parameter; number++) {
                    workloads.add(transact(producer(bootstrap, topic + "-" + number), topic));
                }
            }
            measure(workloads, Long.parseLong(args[3]), Long.parseLong(args[4]));
            System.exit(0);
        } catch (Exception error) {
            EXIT_ON_ERROR.onCompletion(null, error);
        }
    }

    private static void measure(List<Workload> workloads, long warmUpSeconds, long seconds) throws Exception {
        ExecutorService threads = Executors.newCachedThreadPool();
        runAll(threads, workloads, warmUpSeconds);
        System.out.println("ready");
        new BufferedReader(new InputStreamReader(System.in)).readLine();
        long started = System.nanoTime();
        long cpuBefore = cpuNanos();
        long bytes = runAll(threads, workloads, seconds);
        System.out.println(bytes + " " + (System.nanoTime() - started) / 1e9 + " " + (cpuNanos() - cpuBefore) / 1e9);
    }

    private static long cpuNanos() {
        return ProcessHandle.current().info().totalCpuDuration().orElseThrow().toNanos();
    }

    private static long runAll(ExecutorService threads, List<Workload> workloads, long seconds) throws Exception {
        long deadline = System.nanoTime() + seconds * 1_000_000_000L;
        List<Callable<Long>> tasks = new ArrayList<>();
        workloads.forEach(workload -> tasks.add(() -> workload.runUntil(deadline)));
        long bytes = 0;
        for (Future<Long> result : threads.invokeAll(tasks)) {
            bytes += result.get();
        }
        return bytes;
    }

    private static KafkaProducer<byte[], byte[]> producer(String bootstrap, String transactionalId) {
        Map<String, Object> settings = new HashMap<>();
        settings.put("bootstrap.servers", bootstrap);
        settings.put("transactional.id", transactionalId);
        var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
        if (transactionalId != null) {
            producer.initTransactions();
        }
        return producer;
    }

    /** Without the flush, a sender thread that is descheduled can send EndTxn before the records. */
    private static void commit(KafkaProducer<byte[], byte[]> producer) {
        producer.flush();
        producer.commitTransaction();
    }

    private static byte[] randomValue(int length) {
        byte[] value = new byte[length];
        new Random().nextBytes(value);
        return value;
    }

    private static Workload transact(KafkaProducer<byte[], byte[]> producer, String topic) {
        byte[] value = randomValue(100);
        return deadline -> {
            long bytes = 0;
            do {
                producer.beginTransaction();
                for (int number = 0; number < 10; number++) {
                    producer.send(new ProducerRecord<>(topic, number % PARTITIONS, null, value), EXIT_ON_ERROR);
                    bytes += value.length;
                }
                commit(producer);
            } while (System.nanoTime() < deadline);
            return bytes;
        };
    }

    private static Workload stream(KafkaProducer<byte[], byte[]> producer, String topic, long intervalNanos) {
        byte[] value = randomValue(1024);
        return deadline -> {
            long sent = 0;
            while (System.nanoTime() < deadline) {
                long end = intervalNanos > 0 ? System.nanoTime() + intervalNanos : deadline;
                if (intervalNanos > 0) {
                    producer.beginTransaction();
                }
                for (; System.nanoTime() < end; sent++) {
                    int partition = (int) (sent / RUN_LENGTH % PARTITIONS);
                    producer.send(new ProducerRecord<>(topic, partition, null, value), EXIT_ON_ERROR);
                }
                if (intervalNanos > 0) {
                    commit(producer);
                }
            }
            producer.flush();
            return sent * value.length;
        };
    }
}
