// Prints zone_names.txt. Run it with Java 17, because later versions have fewer short names:
//   java ZoneNames.java > zone_names.txt

import java.text.DateFormatSymbols;
import java.time.ZoneId;
import java.time.format.DateTimeFormatter;
import java.time.temporal.TemporalQueries;
import java.util.*;

public class ZoneNames {
    /** These regions get the names that they share with others. Java's choice varies with its version and locale. */
    static final List<String> PREFERRED = List.of("GMT", "America/Chicago", "America/Los_Angeles",
        "America/Denver", "America/New_York", "America/Halifax", "Europe/London", "Europe/Paris",
        "Europe/Bucharest", "Europe/Moscow", "Atlantic/Canary", "Asia/Kolkata", "Asia/Jerusalem", "Asia/Dubai",
        "Asia/Shanghai", "Australia/Adelaide", "Pacific/Honolulu");

    public static void main(String[] args) {
        var lines = new TreeMap<String, List<String>>();
        for (String[] row : new DateFormatSymbols(Locale.US).getZoneStrings()) {
            if (ZoneId.getAvailableZoneIds().contains(row[0]) && !row[0].startsWith("SystemV")) {
                String names = String.join("|", row[2], row[4], row[6], row[1], row[3], row[5]);
                // India has no daylight saving time, and so leaves IDT to Israel.
                names = names.replace("IDT|IT|India", "IST|IT|India");
                lines.computeIfAbsent(names, key -> new ArrayList<>()).add(row[0]);
            }
        }
        var ranked = new TreeSet<String>();
        lines.forEach((names, regions) -> {
            regions.sort(Comparator.comparing((String region) -> rank(region, names) + region));
            ranked.add(rank(regions.get(0), names) + names + "|" + String.join(" ", regions));
        });
        ranked.stream().map(line -> line.substring(2)).forEach(System.out::println);
    }

    static String rank(String region, String names) {
        int rank = PREFERRED.contains(region) ? PREFERRED.indexOf(region)
            : region.equals(parse(names.split("\\|")[0], "z")) ? 97
            : region.equals(parse(names.split("\\|")[3], "zzzz")) ? 98 : 99;
        return String.format("%02d", rank);
    }

    static String parse(String name, String pattern) {
        try {
            return DateTimeFormatter.ofPattern(pattern, Locale.US).parse(name, TemporalQueries.zone()).getId();
        } catch (RuntimeException unknown) {
            return "";
        }
    }
}
