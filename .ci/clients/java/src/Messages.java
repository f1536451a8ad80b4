import java.lang.reflect.Method;
import java.lang.reflect.ParameterizedType;
import java.lang.reflect.Type;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HexFormat;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.errors.UnsupportedVersionException;
import org.apache.kafka.common.message.RequestHeaderData;
import org.apache.kafka.common.message.ResponseHeaderData;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.Message;
import org.apache.kafka.common.protocol.MessageUtil;
import org.apache.kafka.common.record.internal.MemoryRecords;

/**
 * Prints the bytes that Kafka's own classes write for messages whose every field says its name: a text is the name, a number
 * the end of its hash code. Arguments: KEY:FIRST-LAST, an API and its versions. Lines: key, version, request or response, and the frame in
 * hexadecimal digits.
 */
public final class Messages {
    private static final Pattern NOT_YET = Pattern.compile("non-default (\\w+) at version");

    public static void main(String[] arguments) throws Exception {
        for (String argument : arguments) {
            String[] words = argument.split("[:-]");
            ApiKeys api = ApiKeys.forId(Integer.parseInt(words[0]));
            for (short version = Short.parseShort(words[1]); version <= Short.parseShort(words[2]); version++) {
                RequestHeaderData asks = new RequestHeaderData();
                short form = api.requestHeaderVersion(version);
                fill(asks, form);
                asks.setRequestApiKey(api.id).setRequestApiVersion(version);
                print(api, version, "request", bytes(asks, form), api.messageType.newRequest());
                ResponseHeaderData answers = new ResponseHeaderData();
                form = api.responseHeaderVersion(version);
                fill(answers, form);
                print(api, version, "response", bytes(answers, form), api.messageType.newResponse());
            }
        }
    }

    private static void print(ApiKeys api, short version, String what, String header, Message message) throws Exception {
        if (fill(message, version)) {
            System.out.printf("%d\t%d\t%s\t%s%s%n", api.id, version, what, header, bytes(message, version));
        }
    }

    private static String bytes(Message message, short version) {
        ByteBuffer buffer = MessageUtil.toByteBufferAccessor(message, version).buffer();
        byte[] bytes = new byte[buffer.remaining()];
        buffer.get(bytes);
        return HexFormat.of().formatHex(bytes);
    }

    /** Gives each field that this version has its value. False if the version does not have the message. */
    private static boolean fill(Message message, short version) throws Exception {
        for (Method setter : message.getClass().getMethods()) {
            // Those two are of the collection that an element is in.
            boolean ofList = setter.getName().equals("setPrev") || setter.getName().equals("setNext");
            if (setter.getName().startsWith("set") && setter.getParameterCount() == 1 && !ofList) {
                String name = Character.toLowerCase(setter.getName().charAt(3)) + setter.getName().substring(4);
                Object value = value(name, setter.getGenericParameterTypes()[0], version);
                if (value != null) {
                    setter.invoke(message, value);
                }
            }
        }
        while (true) {
            try {
                MessageUtil.toByteBufferAccessor(message, version);
                return true;
            } catch (UnsupportedVersionException refused) {
                Matcher field = NOT_YET.matcher(refused.getMessage());
                if (!field.find()) {
                    return false;
                }
                reset(message, field.group(1));
            }
        }
    }

    private static void reset(Message message, String name) throws Exception {
        Object fresh = message.getClass().getConstructor().newInstance();
        Method getter = message.getClass().getMethod(name);
        String setter = "set" + Character.toUpperCase(name.charAt(0)) + name.substring(1);
        for (Method method : message.getClass().getMethods()) {
            if (method.getName().equals(setter)) {
                method.invoke(message, getter.invoke(fresh));
            }
        }
    }

    private static Object value(String name, Type type, short version) throws Exception {
        int number = name.hashCode() & 0x7fff;
        if (type instanceof ParameterizedType list) {
            Object one = value(name, list.getActualTypeArguments()[0], version);
            return one == null ? null : new ArrayList<>(List.of(one));
        }
        Class<?> kind = (Class<?>) type;
        if (kind == String.class) return name;
        if (kind == boolean.class) return true;
        if (kind == byte.class || kind == Byte.class) return (byte) (number & 0x7f);
        if (kind == short.class || kind == Short.class) return (short) number;
        if (kind == int.class || kind == Integer.class) return number;
        if (kind == long.class || kind == Long.class) return (long) number;
        if (kind == double.class || kind == Double.class) return (double) number;
        if (kind == Uuid.class) return new Uuid(number, number);
        if (kind == byte[].class) return name.getBytes(StandardCharsets.UTF_8);
        ByteBuffer bytes = ByteBuffer.wrap(name.getBytes(StandardCharsets.UTF_8));
        if (kind == ByteBuffer.class) return bytes;
        if (kind.getSimpleName().equals("BaseRecords")) return MemoryRecords.readableRecords(bytes);
        if (Collection.class.isAssignableFrom(kind)) {
            Type element = ((ParameterizedType) kind.getGenericSuperclass()).getActualTypeArguments()[0];
            Object one = value(name, element, version);
            if (one == null) return null;
            Object collection = kind.getConstructor().newInstance();
            kind.getMethod("add", org.apache.kafka.common.utils.internals.ImplicitLinkedHashCollection.Element.class).invoke(collection, one);
            return collection;
        }
        if (Message.class.isAssignableFrom(kind)) {
            Message message = (Message) kind.getConstructor().newInstance();
            return fill(message, version) ? message : null;
        }
        throw new IllegalArgumentException(name + " is of a type that nobody thought of: " + type);
    }
}
