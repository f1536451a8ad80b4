//! Paging, searching and exporting messages, and the changes that depend on a topic's offsets or id.

use std::collections::BTreeSet;

use tidelog_testkit::{eventually, free_address};

use super::fixture::Console;
use crate::common::hold_many_files;

/// Follows the pages to the end, and returns the cells of one column.
fn column(console: &Console, query: &str, name: &str) -> Vec<String> {
    let load = |path: &str| console.get(path).shows(200, "");
    let pages = std::iter::successors(Some(load(&format!("/topic?{query}"))), |page| Some(load(&page.next()?)));
    pages.flat_map(|page| page.between(&format!("<td class=\"mono {name}\">"), "</td>")).collect()
}

#[test]
fn pages_of_a_compacted_topic_have_each_record_once() {
    let console = Console::start(&["--config=log.retention.check.interval.ms=100"]);
    let form = "name=t&partitions=1&policy=compact&settings=segment.bytes=1048576%0D%0Amin.cleanable.dirty.ratio=0.01";
    console.post("/topics/new", form).shows(303, "");
    let key = |number: u32| if number.is_multiple_of(25) { number.to_string() } else { "hot".to_owned() };
    let lines: String = (0..3_300).map(|number| format!("{}:{:1000}\n", key(number), number)).collect();
    console.run("produce t --key-separator :", &lines);
    eventually(|| console.get("/topic/message?name=t&partition=0&offset=1").check(404, "Compaction"));
    let lasting = |query| column(&console, query, "key").into_iter().filter(|key| key != "hot").collect::<Vec<_>>();
    let mut expected: Vec<_> = (0..3_300).step_by(25).map(key).collect();
    assert_eq!(lasting("name=t&from=oldest"), expected);
    expected.reverse();
    assert_eq!(lasting("name=t"), expected);
}

#[test]
fn page_reads_256_partitions_and_an_export_reads_all() {
    let console = Console::start(&[]);
    console.run("topic create t --partitions 260", "");
    console.run("produce t --key-separator :", &(0..600).map(|number| format!("{number}:v\n")).collect::<String>());
    console.get("/topic?name=t").shows(200, "partition=256-259");
    let keys = ["name=t", "name=t&partition=256-259"].map(|query| column(&console, query, "key")).concat();
    assert_eq!((keys.len(), BTreeSet::from_iter(&keys).len()), (600, 600));
    let export = console.get("/topic/export?name=t").shows(200, "attachment; filename=\"t.jsonl\"");
    let mut exported: Vec<_> = export.text.lines().filter(|line| line.starts_with('{')).collect();
    exported.sort_unstable();
    let consumed = console.run("consume t --from-beginning --exit-at-end --json", "");
    assert_eq!(exported, Vec::from_iter(BTreeSet::from_iter(consumed.lines())));
}

#[test]
fn search_matches_text_patterns_and_fields() {
    let console = Console::start(&[]);
    console.run("topic create t", "");
    for form in [
        r#"key=a&value={"id":9007199254740993,"items":[{"price":1.0}],"port":"Brest"}"#,
        r#"key=b&value={"id":9007199254740992,"big":12345678901234567890123}&headers=trace=x.1"#,
        "key=c&tombstone=on",
        "key=d&value=",
    ] {
        console.post("/topic/produce?name=t", form).shows(303, "done=produced");
    }
    for (search, keys) in [
        ("q=BREST", "a"),
        ("q=x.", "b"),
        ("match=regex&q=^[cd]$", "dc"),
        ("match=field&q=id=9007199254740993", "a"),
        ("match=field&q=value.items[0].price==1", "a"),
        ("match=field&q=port=%22Brest%22", "a"),
        ("match=field&q=headers.trace=x.1", "b"),
        ("match=field&q=value=null", "c"),
        ("match=field&q=value=", "d"),
        ("match=field&q=port=%27Brest%27", "a"),
        ("match=field&q=big=12345678901234567890123", "b"),
        ("match=field&q=big=12345678901234567890124", ""),
        ("match=field&q=key=b", "b"),
        ("from=offset&offset=-9223372036854775808", "abcd"),
        ("from=offset&offset=9223372036854775807", ""),
        ("from=time&time=2999-01-01", ""),
    ] {
        assert_eq!(column(&console, &format!("name=t&{search}"), "key").concat(), keys, "{search}");
    }
    console.get("/topic?name=t").shows(200, ">null<").shows(200, ">empty<");
    for invalid in ["cursor=x", "partition=2147483647", "partition=-1", "from=time", "match=regex&q=(a{999}){999}"] {
        console.get(&format!("/topic?name=t&{invalid}")).shows(400, "Invalid");
    }
    console.get("/topic?name=t&match=field&q=id!=7").shows(400, "the only operator is =");
    console.get("/topic/export?name=t&partition=9").shows(400, "last partition is 0");
    console.post("/topic/produce?name=__consumer_offsets", "value=x").shows(400, "internal topic");
    console.post("/topic/produce?name=t", "value=!&value-as=base64").shows(400, "Invalid base64");
    console.post("/topic/produce?name=t", &format!("value={}", "x".repeat(2 << 20))).shows(400, "MESSAGE_TOO_LARGE");
}

#[test]
fn search_finds_dotted_names_array_elements_and_escaped_text() {
    let console = Console::start(&[]);
    let lines = [
        r#"a:{"log.level":"warn","k8s":{"pod.name":"x"},"value":21.5,"key":"z","a=b":1}"#,
        r#"b:{"log":{"level":"warn"},"tags":["red","blue"],"items":[{"id":1},{"id":2}],"city":"Z\u00fcrich"}"#,
        "c:plain text",
    ];
    console.run("produce t --key-separator :", &lines.join("\n"));
    for (search, keys) in [
        ("match=field&q=log.level=warn", "ba"),
        ("match=field&q=%22log.level%22=warn", "a"),
        ("match=field&q=$[%27log.level%27]=warn", "a"),
        ("match=field&q=log%5C.level=warn", "a"),
        ("match=field&q=k8s.pod.name=x", "a"),
        ("match=field&q=value=21.5", "a"),
        ("match=field&q=%22key%22=z", "a"),
        ("match=field&q=%22a=b%22=1", "a"),
        ("match=field&q=tags=blue", "b"),
        ("match=field&q=items.id=2", "b"),
        ("match=field&q=items[*].id=2", "b"),
        ("match=field&q=items[0].id=2", ""),
        ("q=z%C3%BCrich", "b"),
    ] {
        assert_eq!(column(&console, &format!("name=t&{search}"), "key").concat(), keys, "{search}");
    }
    console.get("/topic?name=t&match=field&q=id=7").shows(200, "(1 not JSON");
    console.get("/topic/message?name=t&partition=0&offset=3").shows(404, "ends before offset 3");
}

#[test]
fn export_of_the_default_view_can_be_produced_again() {
    let console = Console::start(&[]);
    console.run("produce t --key-separator : -H a -H a=1", "k:old\nk:new\n");
    let export = console.get("/topic/export?name=t&from=newest").shows(200, "");
    console.run("produce u --from-json", export.text.split_once("\r\n\r\n").expect("a body").1);
    let read = |topic| console.run(&format!("consume {topic} --from-beginning --exit-at-end --json"), "");
    assert_eq!(read("u").replace("\"u\"", "\"t\""), read("t"));
}

#[test]
fn pages_name_an_unreachable_advertised_address() {
    let advertised = free_address();
    let console = Console::start(&[&format!("--advertise={advertised}")]);
    let cause = format!("cannot connect to the advertised address {advertised}");
    eventually(|| console.get("/").check(200, &cause));
    eventually(|| console.get("/groups").check(200, "The list is incomplete")?.check(200, &cause));
}

#[test]
fn hundred_tails_each_get_a_new_message_once_while_probes_respond() {
    let _turn = hold_many_files();
    let console = Console::start(&[]);
    console.run("produce t", "old\n");
    let tail = console.get("/topic?name=t&live=1").next().expect("a tail continues");
    console.run("produce t", "new\n");
    std::thread::scope(|scope| {
        for _ in 0..100 {
            scope.spawn(|| {
                let page = eventually(|| console.get(&tail).check(200, ">new<"));
                assert!(!page.text.contains(">old<") && !console.get(&page.next().unwrap()).text.contains(">new<"));
                console.get("/livez").shows(200, "ok");
            });
        }
    });
}

#[test]
fn cursors_and_forms_of_a_deleted_topic_do_not_apply_to_its_successor() {
    let console = Console::start(&[]);
    console.run("produce t", "old\n");
    let tail = console.get("/topic?name=t&live=1").next().expect("a tail continues");
    let id = console.get("/topic/settings?name=t").between("name=\"id\" value=\"", "\"").remove(0);
    let delete = || console.post("/topic/settings?name=t", &format!("do=delete&confirm=t&id={id}"));
    delete().shows(303, "done=deleted");
    console.run("produce t", "new\n");
    let resend = console.post(&format!("/topic/message?name=t&partition=0&offset=0&id={id}"), "topic=");
    for page in [console.get(&tail), delete(), resend] {
        page.shows(404, "deleted and created again");
    }
    assert_eq!(column(&console, "name=t", "value"), ["new"]);
}

#[test]
fn form_with_a_nonce_is_run_once() {
    let console = Console::start(&[]);
    console.run("topic create t", "");
    let produce = |form: &str| console.post("/topic/produce?name=t", form).shows(303, "done=produced");
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| produce("nonce=1&value=a").shows(303, "offset=0"));
        }
    });
    for form in ["nonce=1&value=a", "nonce=1&value=b", "nonce=2&value=b", "value=c", "value=c"] {
        produce(form);
    }
    assert_eq!(column(&console, "name=t&from=oldest", "value").concat(), "abbcc");
}

#[test]
fn reset_preview_stays_within_the_log() {
    let console = Console::start(&[]);
    console.run("produce a.b", &"v\n".repeat(10));
    console.run("group reset-offsets g --topic a.b --to-offset 4 --execute", "");
    for (to, offset) in [
        ("earliest", 0),
        ("latest&topic=a.b", 10),
        ("offset&offset=99", 10),
        ("shift&shift=-3", 1),
        ("shift&shift=9223372036854775807", 10),
        ("time&time=2000-01-01+12:00", 0),
        ("time&time=2999-01-01", 10),
    ] {
        console
            .post("/group/reset?name=g", &format!("to={to}"))
            .shows(200, &format!("\"new.0.a.b\" value=\"{offset}\""));
    }
    console.get("/group?name=g").shows(200, "Total lag</dt><dd>6<");
    let basis = console.post("/group/reset?name=g", "to=latest").between("name=\"basis\" value=\"", "\"").remove(0);
    let commit =
        |to: &str| console.post("/group/reset?name=g", &format!("to={to}&basis={basis}&do=commit&new.0.a.b=9"));
    commit("earliest").shows(409, "\"new.0.a.b\" value=\"0\"");
    commit("latest").shows(303, "");
    console.get("/group?name=g").shows(200, "Total lag</dt><dd>1<");
    console.run("topic delete-records a.b --partition 0 --before 3", "");
    console.post("/group/reset?name=g", "to=earliest").shows(200, ">3 to 10<");
    console.get("/group?name=other").shows(404, "other");
}
