"""The HTTP source: paging, offset modes and record formats."""

import json

import pytest
from harness import DEAD_LETTERS, LARGE_ROWS, wait_until
from http_configs import TIMESTAMPS, castorm, confluent, rows, values
from servers.http_api import Api, Response

NEXT, PARAMS = "http.next.page.json.pointer", "http.request.params"


def paged(data, size=3):
    """Returns an API that supports each way of paging."""

    def respond(request):
        ((name, value),) = request.query.items() or [("skip", "0")]
        number = int(value.removeprefix("a+/&="))
        start = {"skip": number, "cursor": number, "after": number + 1, "page": (number - 1) * size}[name]
        body, end = {"items": [{"id": n} for n in data[start : start + size]]}, start + size
        if end >= len(data):
            return Response(body)
        header = f'<?skip=0>; rel="first", <?skip={end}>; rel="next", <?skip=99>; rel=last'
        return Response(body | {"cursor": f"a+/&={end}", "link": f"?skip={end}"}, headers={"Link": header})

    return respond


def by_timestamp(api):
    return castorm(api.url) | TIMESTAMPS | {"http.response.list.pointer": "/items"}


@pytest.mark.parametrize(
    "settings",
    [
        {NEXT: "/link"},
        {"http.next.page.link.header": True},
        {NEXT: "/cursor", PARAMS: "cursor=${cursor}"},
        {PARAMS: "page = ${page}"},
        {PARAMS: "skip=${skip}"},
        {PARAMS: "skip=${offset.timestamp?datetime.iso?long}", "http.offset.lookback.millis": 60_000},
        {PARAMS: "after=${offset.key!}", "http.response.record.offset.pointer": "key=/id"},
    ],
)
def test_each_way_of_paging_reads_every_row_once(broker, worker, settings):
    data = list(range(8))
    with Api(paged(data)) as api:
        worker.create("in", by_timestamp(api) | settings)
        broker.consume("rows", 8)
        data += range(8, 12)
        assert values(broker, 12) == rows(12)


@pytest.mark.parametrize(
    "mode, parameters, settings, stored",
    [
        ("SIMPLE_INCREMENTING", "skip=${offset}", {}, "'offset': '8'"),
        ("CHAINING", "after=${offset}", {"http.offset.json.pointer": "/id"}, "'offset': '7'"),
        ("CURSOR_PAGINATION", "cursor=${offset}", {NEXT: "/cursor"}, "window.seen"),
        ("CURSOR_PAGINATION", "", {NEXT: "/link"}, "window.seen"),
    ],
)
def test_each_offset_mode_resumes_after_a_kill(broker, worker, mode, parameters, settings, stored):
    data = list(range(8))
    with Api(paged(data)) as api:
        settings = settings | {"http.offset.mode": mode, "http.request.parameters": parameters}
        worker.create("in", confluent(api.url) | {"http.response.data.json.pointer": "/items"} | settings)
        wait_until(lambda: stored in str(worker.offsets("in")))
        worker.kill_and_restart()
        data += range(8, 12)
        assert values(broker, 12) == rows(12)


@pytest.mark.parametrize("failure", [Response(status=503), Response(status=304), Response({"error": "busy"})])
def test_interrupted_newest_first_scan_neither_loses_nor_repeats_rows(broker, worker, failure):
    respond = paged(range(7, -1, -1))
    with Api(lambda request: failure if request.query else respond(request)) as api:
        worker.create("in", by_timestamp(api) | {NEXT: "/link", "max.retries": 0})
        wait_until(lambda: sum(bool(request.query) for request in api.requests) >= 2)
        worker.kill_and_restart()
        api.respond = respond
        wait_until(lambda: worker.offsets("in"))
        assert [row["id"] for row in values(broker, 8)] == [5, 6, 7, 2, 3, 4, 0, 1]


@pytest.mark.parametrize("end", [Response(status=404), Response({"error": False, "errors": []})])
def test_response_after_the_last_page_number_ends_the_scan(broker, worker, end):
    respond = paged(range(6))
    with Api(lambda request: end if request.query["page"] == "3" else respond(request)) as api:
        worker.create("in", by_timestamp(api) | {PARAMS: "page=${page}", "http.response.policy.codes.skip": 404})
        wait_until(lambda: worker.offsets("in"))
        assert values(broker, broker.count_committed("rows")) == rows(6)


def test_tasks_share_the_entities(broker, worker):
    with Api(lambda request: Response({"path": request.path})) as api:
        settings = {"entity.names": "a,b,c", "topic.name.pattern": "t-${entityName}", "tasks.max": 2}
        worker.create("in", confluent(api.url + "/${entityName}/${offset}") | settings | {"http.initial.offset": 5})
        for name in "abc":
            assert values(broker, 2, f"t-{name}")[:2] == [{"path": f"/{name}/5"}, {"path": f"/{name}/6"}]


def test_post_template_and_the_java_connectors_record_formats(broker, worker):
    with Api(lambda _: Response(b'[{"id": "a\\"", "sort": [1500], "doc": {"z": 1.10, "a": 2}}]')) as api:
        config = castorm(api.url + "?filter[a]={b|c}") | TIMESTAMPS | {
            "http.request.method": "POST",
            "http.request.headers": r"X-List: a\,b, X-Key: ${offset.key!}",
            "http.request.body": '{"after": [${offset.timestamp?datetime.iso?long}, "${offset.key!}"]}',
            "http.response.record.pointer": "/doc",
            "http.response.record.offset.pointer": "key=/id, timestamp=/sort/0",
        }
        for topic in ["Schemed", "String"]:
            mapper = f"com.github.castorm.kafka.connect.http.record.{topic}KvSourceRecordMapper"
            worker.create(topic, config | {"kafka.topic": topic, "http.response.record.mapper": mapper})
        assert values(broker, 1, "Schemed") == [{"value": '{"z":1.10,"a":2}', "key": 'a"', "timestamp": 1500}]
        assert values(broker, 1, "String") == ['{"z":1.10,"a":2}']
        request = wait_until(lambda: [it for it in api.requests if it.headers["X-Key"]])[0]
        assert (json.loads(request.body), request.query) == ({"after": [1500, 'a"']}, {"filter[a]": "{b|c}"})
        assert (request.headers["X-List"], request.headers["Content-Type"]) == ("a,b", "application/json")


def test_bad_rows_become_dead_letters_once(broker, worker):
    bad = [{"id": "soon"}, {"name": "no id"}]
    pages = [[*bad, {"id": 1, "text": "x" * (17 << 20)}, {"id": 2}], [*bad, {"id": 3}]]
    with Api(lambda _: Response(pages.pop(0) if pages else [])) as api:
        worker.create("in", castorm(api.url) | TIMESTAMPS | DEAD_LETTERS)
        wait_until(lambda: "'key': '3'" in str(worker.offsets("in")))
        assert values(broker, 2) == rows(2, 4)
        reasons = ["cannot parse the timestamp", "no value at /id", 'topic rows, key "1"']
        for letter, reason in zip(broker.consume("dead", broker.count_committed("dead")), reasons, strict=True):
            assert reason in str(letter.headers())


@pytest.mark.large
def test_long_scan_stays_within_the_memory_limit(broker, worker):
    with Api(paged(range(LARGE_ROWS), size=2000)) as api:
        settings = {NEXT: "/link", "http.offset.lookback.millis": LARGE_ROWS, "http.timer": "FixedIntervalTimer"}
        worker.create("in", by_timestamp(api) | settings | {"http.timer.interval.millis": 3_600_000})
        wait_until(lambda: "'key'" in str(worker.offsets("in")), timeout=1800)
        assert broker.count_committed("rows") == LARGE_ROWS and worker.peak_memory() < 300 << 20
