//! The order of lists, and the groups of a topic.

use super::fixture::{Console, HOSTILE, HOSTILE_HTML, Page};

/// Returns the names that a page links to with `path`, in their order.
fn linked(page: &Page, path: &str) -> Vec<String> {
    page.between(&format!("class=\"name\" href=\"{path}?name="), "\"")
}

#[test]
fn sorting_covers_all_pages_and_keeps_the_filter() {
    let console = Console::start(&[]);
    console.run("topic create t-9", "");
    console.run("topic create t-10 --partitions=51", "");
    console.run("topic create other", "");
    console.run("produce t-10 --partition=50", &"x\n".repeat(10));
    console.run("produce t-10 --partition=7", &"x\n".repeat(9));
    console.run("produce t-9", &"x\n".repeat(100));

    let topics = |query: &str| linked(&console.get(&format!("/topics?q=t-&{query}")).shows(200, "Topics"), "/topic");
    assert_eq!(topics(""), ["t-10", "t-9"]);
    assert_eq!(topics("sort=name"), ["t-9", "t-10"]);
    assert_eq!(topics("sort=-offsets"), ["t-9", "t-10"]);
    assert_eq!(topics("sort=partitions"), ["t-9", "t-10"]);
    let page = console.get("/topics?q=t-&sort=-size&page=2");
    let page = page.shows(200, "aria-sort=\"descending\"><a class=\"sort\" href=\"?q=t-&amp;sort=size\">Size<");
    let page = page.shows(200, "<input type=\"hidden\" name=\"sort\" value=\"-size\">");
    assert_eq!(page.text.matches("aria-sort").count(), 1);
    console.get("/topics?sort=-messages-s").shows(200, "A rate needs two measurements");
    console.get("/topics?sort=%3Cb%3E").shows(400, "&lt;b&gt;&quot; for sort: the list has no such column");

    let first = console.get("/topic/partitions?name=t-10&sort=-end-offset");
    assert_eq!(first.between(">Partition ", "<")[..3], ["50", "7", "0"]);
    first.shows(200, "href=\"?name=t-10&amp;sort=-end-offset&amp;page=2\" rel=\"next\"");
    assert_eq!(console.get("/topic/partitions?name=t-10&sort=-end-offset&page=2").between(">Partition ", "<"), ["49"]);
    console.get("/?brokers.sort=-size").shows(200, "href=\"?brokers.sort=size#brokers\"");
}

#[test]
fn groups_are_sorted_by_the_lag_of_those_on_later_pages_too() {
    let console = Console::start(&[]);
    console.run("topic create t", "");
    console.run("produce t", &"x\n".repeat(100));
    for number in 10..=60 {
        console.run(&format!("group reset-offsets g{number} --topic=t --to-offset={} --execute", 105 - number), "");
    }
    assert!(!linked(&console.get("/groups"), "/group").contains(&"g60".to_owned()));
    assert_eq!(linked(&console.get("/groups?sort=-lag"), "/group")[..2], ["g60", "g59"]);
    assert_eq!(linked(&console.get("/groups?sort=-lag&page=2"), "/group"), ["g10"]);
}

#[test]
fn topic_lists_its_consumer_and_share_groups_with_their_lag_in_it() {
    let console = Console::start(&[]);
    for topic in ["t", "other"] {
        console.run(&format!("topic create {topic} --partitions=2"), "");
        console.run(&format!("produce {topic} --partition=0"), &"x\n".repeat(10));
    }
    console.run("group reset-offsets queue --share --topic=t --to-earliest --execute", "");
    console.run(&format!("group reset-offsets {HOSTILE} --topic=t:0 --topic=other --to-offset=1 --execute"), "");
    console.run("group reset-offsets unrelated --topic=other --to-earliest --execute", "");

    let page = console.get("/topic/groups?name=t").shows(200, HOSTILE_HTML).shows(200, ">share<");
    assert_eq!(page.between("<td class=\"number\">", "<"), ["10", "2 of 2", "0", "9", "1 of 2", "0"]);
    let names = linked(&page, "/group");
    assert_eq!(names[0], "queue");
    console.get(&format!("/group?name={}", names[1])).shows(200, &format!("<h1>{HOSTILE_HTML}</h1>"));
    assert_eq!(linked(&console.get("/topic/groups?name=t&sort=lag"), "/group")[1], "queue");
    let filtered = console.get("/topic/groups?name=t&q=QUE").shows(200, "type=\"hidden\" name=\"name\" value=\"t\"");
    assert_eq!(linked(&filtered, "/group"), ["queue"]);
    console.get("/topic/groups?name=absent").shows(404, "Topic absent does not exist");
}
