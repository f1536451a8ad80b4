import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.ObjectReader;
import com.fasterxml.jackson.databind.ObjectWriter;
import java.io.FileReader;
import java.io.IOException;
import java.io.Reader;
import java.io.UncheckedIOException;
import java.time.Duration;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serde;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.JoinWindows;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.kstream.SessionWindows;
import org.apache.kafka.streams.kstream.StreamJoined;
import org.apache.kafka.streams.kstream.TimeWindows;
import org.apache.kafka.streams.kstream.WindowedSerdes;

/** The queries of benches/sql in Kafka Streams, with the same output bytes. Takes a query and a properties file. */
public final class Auctions {
    /** Like the SQL engine, a query decodes and stores only the fields that it uses. */
    @JsonIgnoreProperties(ignoreUnknown = true)
    public record Bid(long bidder, long price) {}

    @JsonIgnoreProperties(ignoreUnknown = true)
    public record Auction(long seller) {}

    @JsonIgnoreProperties(ignoreUnknown = true)
    public record Note(String extra) {}

    public record Offer(long BIDDER, long PRICE) {}

    public record Sale(long BIDDER, long PRICE, long SELLER) {}

    public record Count(long N) {}

    public record History(long N, String LATEST) {}

    public record Summary(long N, int SIZE) {}

    private static final Serde<String> KEY = Serdes.String();
    private static final Duration SECOND = Duration.ofSeconds(1);

    private Auctions() {}

    private static <T> Serde<T> json(Class<T> type) {
        ObjectMapper mapper = new ObjectMapper();
        ObjectReader reader = mapper.readerFor(type);
        ObjectWriter writer = mapper.writerFor(type);
        return Serdes.serdeFrom((topic, value) -> {
            try {
                return value == null ? null : writer.writeValueAsBytes(value);
            } catch (IOException error) {
                throw new UncheckedIOException(error);
            }
        }, (topic, bytes) -> {
            try {
                return bytes == null ? null : reader.readValue(bytes);
            } catch (IOException error) {
                throw new UncheckedIOException(error);
            }
        });
    }

    private static <T> KStream<String, T> stream(StreamsBuilder builder, String topic, Class<T> type) {
        return builder.stream(topic, Consumed.with(KEY, json(type)));
    }

    private static Sale sale(Bid bid, Auction auction) {
        return new Sale(bid.bidder(), bid.price(), auction.seller());
    }

    private static void define(String query, StreamsBuilder builder) {
        switch (query) {
            case "filter" -> stream(builder, "bids", Bid.class)
                .filter((key, bid) -> bid.price() >= 9000)
                .mapValues(bid -> new Offer(bid.bidder(), bid.price()))
                .to("out", Produced.with(KEY, json(Offer.class)));
            case "hopping" -> stream(builder, "bids", Bid.class)
                .groupByKey()
                .windowedBy(TimeWindows.ofSizeAndGrace(SECOND.multipliedBy(10), SECOND)
                    .advanceBy(SECOND.multipliedBy(2)))
                .count()
                .toStream()
                .mapValues(count -> new Count(count))
                .to("out", Produced.with(
                    WindowedSerdes.timeWindowedSerdeFrom(String.class, 10_000), json(Count.class)));
            case "sessions" -> stream(builder, "bids", Bid.class)
                .groupByKey()
                .windowedBy(SessionWindows.ofInactivityGapAndGrace(Duration.ofMillis(200), SECOND))
                .count()
                .toStream()
                .mapValues(count -> count == null ? null : new Count(count))
                .to("out", Produced.with(WindowedSerdes.sessionWindowedSerdeFrom(String.class), json(Count.class)));
            case "stream-table" -> stream(builder, "bids", Bid.class)
                .join(builder.table("auctions", Consumed.with(KEY, json(Auction.class))), Auctions::sale)
                .to("out", Produced.with(KEY, json(Sale.class)));
            case "stream-stream" -> stream(builder, "bids", Bid.class)
                .join(
                    stream(builder, "auctions", Auction.class),
                    Auctions::sale,
                    JoinWindows.ofTimeDifferenceAndGrace(SECOND.multipliedBy(5), SECOND),
                    StreamJoined.with(KEY, json(Bid.class), json(Auction.class)))
                .to("out", Produced.with(KEY, json(Sale.class)));
            case "large-state" -> stream(builder, "bids", Note.class)
                .groupByKey()
                .aggregate(
                    () -> new History(0, ""),
                    (key, note, history) -> new History(history.N() + 1, note.extra()),
                    Materialized.with(KEY, json(History.class)))
                .toStream()
                .mapValues(history -> new Summary(history.N(), history.LATEST().length()))
                .to("out", Produced.with(KEY, json(Summary.class)));
            default -> throw new IllegalArgumentException("unknown query " + query);
        }
    }

    public static void main(String[] args) throws IOException {
        Properties settings = new Properties();
        try (Reader file = new FileReader(args[1])) {
            settings.load(file);
        }
        StreamsBuilder builder = new StreamsBuilder();
        define(args[0], builder);
        KafkaStreams streams = new KafkaStreams(builder.build(), settings);
        streams.setUncaughtExceptionHandler(error -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
            return null;
        });
        streams.setStateListener((state, previous) -> System.out.println("The application is " + state));
        streams.start();
    }
}
