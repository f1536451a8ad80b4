import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Map;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.avro.AvroSchema;

/**
 * Reads lines with an old and a new schema, and prints what Confluent's library makes of them. Tabs separate the fields:
 * the stored text of the old schema, its normal form, and whether the new one reads it. An invalid schema is "invalid".
 */
public class AvroVerdicts {
    public static void main(String[] arguments) throws Exception {
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        PrintStream out = new PrintStream(System.out, true, StandardCharsets.UTF_8);
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            String[] texts = line.split("\t");
            AvroSchema old = parse(texts[0]);
            AvroSchema next = parse(texts[1]);
            if (old == null) {
                out.println("invalid");
                continue;
            }
            Object verdict = next == null ? "invalid" : next.isBackwardCompatible(old).isEmpty();
            out.println(old.canonicalString() + "\t" + old.normalize().canonicalString() + "\t" + verdict);
        }
    }

    private static AvroSchema parse(String text) {
        try {
            return new AvroSchema(text, List.of(), Map.of(), null, true);
        } catch (RuntimeException error) {
            return null;
        }
    }
}
