import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Random;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.protocol.MessageUtil;
import org.apache.kafka.coordinator.group.api.assignor.*;
import org.apache.kafka.coordinator.group.assignor.RangeAssignor;
import org.apache.kafka.coordinator.group.assignor.UniformAssignor;
import org.apache.kafka.coordinator.group.generated.*;

/** Prints what Apache Kafka's group coordinator computes (`assignments`) or writes (`records`), as a table. */
public class GroupTables {
    record Member(Optional<String> instanceId, Set<Uuid> subscribedTopicIds, Map<Uuid, Set<Integer>> partitions)
            implements MemberSubscription, MemberAssignment {
        public Optional<String> rackId() {
            return Optional.empty();
        }
    }

    record Group(TreeMap<String, Member> members, List<Integer> counts) implements GroupSpec, SubscribedTopicDescriber {
        public Collection<String> memberIds() {
            return members.keySet();
        }

        public SubscriptionType subscriptionType() {
            boolean same = members.values().stream().map(Member::subscribedTopicIds).distinct().count() == 1;
            return same ? SubscriptionType.HOMOGENEOUS : SubscriptionType.HETEROGENEOUS;
        }

        public boolean isPartitionAssigned(Uuid topic, int partition) {
            return members.values().stream().anyMatch(it -> it.partitions.getOrDefault(topic, Set.of()).contains(partition));
        }

        public boolean isPartitionAssignable(Uuid topic, int partition) {
            return true;
        }

        public MemberSubscription memberSubscription(String id) {
            return members.get(id);
        }

        public MemberAssignment memberAssignment(String id) {
            return members.get(id);
        }

        public int numPartitions(Uuid topic) {
            return counts.get((int) topic.getLeastSignificantBits());
        }

        public Set<String> racksForPartition(Uuid topic, int partition) {
            return Set.of();
        }
    }

    static String join(String separator, Stream<?> items) {
        return items.map(Object::toString).collect(Collectors.joining(separator));
    }

    static String text(Map<Uuid, Set<Integer>> partitions) {
        return join(",", new TreeMap<>(partitions).entrySet().stream().flatMap(topic ->
                topic.getValue().stream().sorted().map(index -> topic.getKey().getLeastSignificantBits() + ":" + index)));
    }

    /** Prints one row for each rebalance of a group whose members and partition counts change. */
    static void history(PartitionAssignor assignor, Random random, boolean mixed) {
        List<Integer> counts = new ArrayList<>(random.ints(1 + random.nextInt(4), 1, 9).boxed().toList());
        TreeMap<String, Member> members = new TreeMap<>();
        for (int step = 0; step < 6; step++) {
            if (members.size() > 2 && random.nextInt(3) == 0) {
                members.remove(new ArrayList<>(members.keySet()).get(random.nextInt(members.size())));
            } else {
                Set<Uuid> topics = new TreeSet<>();
                for (int topic = 0; topic < counts.size(); topic++) {
                    if (!mixed || random.nextInt(3) > 0 || (topics.isEmpty() && topic + 1 == counts.size())) {
                        topics.add(new Uuid(0, topic));
                    }
                }
                Optional<String> instance = random.nextInt(4) == 0 ? Optional.of("i" + (9 - step)) : Optional.empty();
                members.put("m" + random.nextInt(10) + step, new Member(instance, topics, Collections.emptyMap()));
            }
            counts.set(0, counts.get(0) + random.nextInt(2));
            Group group = new Group(members, counts);
            Map<String, MemberAssignment> result = assignor.assign(group, group).members();
            String before = join(" ", members.entrySet().stream().map(it -> String.join("|",
                    it.getKey(), it.getValue().instanceId.orElse(""),
                    join(",", it.getValue().subscribedTopicIds.stream().map(Uuid::getLeastSignificantBits)),
                    text(it.getValue().partitions))));
            String after = join("|", members.keySet().stream().map(id -> text(result.get(id).partitions())));
            System.out.println(String.join("\t", assignor.name(), join(",", counts.stream()), before, after));
            members.replaceAll((id, member) -> {
                Map<Uuid, Set<Integer>> sorted = new TreeMap<>();
                result.get(id).partitions().forEach((topic, indexes) -> sorted.put(topic, new TreeSet<>(indexes)));
                return new Member(member.instanceId, member.subscribedTopicIds, Collections.unmodifiableMap(sorted));
            });
        }
    }

    static void print(ApiMessage key, ApiMessage value) {
        String keyHex = HexFormat.of().formatHex(MessageUtil.toCoordinatorTypePrefixedBytes(key));
        System.out.println(keyHex + "\t" + HexFormat.of().formatHex(MessageUtil.toVersionPrefixedBytes((short) 0, value)));
    }

    static void records() {
        Uuid topic = new Uuid(0, 1);
        print(new ConsumerGroupMetadataKey().setGroupId("g"), new ConsumerGroupMetadataValue().setEpoch(7).setMetadataHash(-2));
        var protocol = new ConsumerGroupMemberMetadataValue.ClassicProtocol().setName("range").setMetadata(new byte[] {1, -1});
        var classic = new ConsumerGroupMemberMetadataValue.ClassicMemberMetadata()
                .setSessionTimeoutMs(9).setSupportedProtocols(List.of(protocol));
        print(new ConsumerGroupMemberMetadataKey().setGroupId("g").setMemberId("m"),
                new ConsumerGroupMemberMetadataValue().setInstanceId("i").setRackId(null).setClientId("c").setClientHost("/h")
                        .setSubscribedTopicNames(List.of("t", "u")).setSubscribedTopicRegex("t.*").setRebalanceTimeoutMs(8)
                        .setServerAssignor("uniform").setClassicMemberMetadata(classic));
        print(new ConsumerGroupTargetAssignmentMetadataKey().setGroupId("g"),
                new ConsumerGroupTargetAssignmentMetadataValue().setAssignmentEpoch(6).setAssignmentTimestamp(99));
        var target = new ConsumerGroupTargetAssignmentMemberValue.TopicPartition().setTopicId(topic).setPartitions(List.of(0, 2));
        print(new ConsumerGroupTargetAssignmentMemberKey().setGroupId("g").setMemberId("m"),
                new ConsumerGroupTargetAssignmentMemberValue().setTopicPartitions(List.of(target)));
        var assigned = new ConsumerGroupCurrentMemberAssignmentValue.TopicPartitions()
                .setTopicId(topic).setPartitions(List.of(0, 2)).setAssignmentEpochs(List.of(3, 5));
        var revoking = assigned.duplicate().setPartitions(List.of(1)).setAssignmentEpochs(List.of(4));
        print(new ConsumerGroupCurrentMemberAssignmentKey().setGroupId("g").setMemberId("m"),
                new ConsumerGroupCurrentMemberAssignmentValue().setMemberEpoch(5).setPreviousMemberEpoch(4).setState((byte) 1)
                        .setAssignedPartitions(List.of(assigned)).setPartitionsPendingRevocation(List.of(revoking)));
        print(new ConsumerGroupRegularExpressionKey().setGroupId("g").setRegularExpression("t.*"),
                new ConsumerGroupRegularExpressionValue().setTopics(List.of("t")).setVersion(12).setTimestamp(99));
    }

    public static void main(String[] arguments) {
        if (arguments[0].equals("records")) {
            records();
            return;
        }
        Random random = new Random(1);
        for (int history = 0; history < 40; history++) {
            history(history % 4 == 0 ? new RangeAssignor() : new UniformAssignor(), random, history % 3 == 0);
        }
    }
}
