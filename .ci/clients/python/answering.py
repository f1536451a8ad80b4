"""The loop of a client program. test_libraries.py and test_groups.py of node/e2e/clients describe the commands."""

import json
import select
import sys
import traceback


def say(answer):
    print(json.dumps(answer), flush=True)


def answer_all(client):
    """Each command is a method of `client` of that name."""
    for line in sys.stdin:
        asked = json.loads(line)
        try:
            say({"done": getattr(client, asked.pop("do"))(**asked)})
        except Exception as error:
            traceback.print_exc()
            say({"error": f"{type(error).__name__}: {error}"})


def main(client):
    """`ADDRESS` answers questions, `ADDRESS follow TOPIC GROUP` is a member of a group."""
    if len(sys.argv) > 2:
        getattr(client, sys.argv[2])(*sys.argv[3:])
    else:
        answer_all(client)


def told_to_end():
    return bool(select.select([sys.stdin], [], [], 0)[0])


def say_read(messages):
    say({"read": [[it.partition, int(it.value)] for it in messages]})


def encoded(text):
    return None if text is None else text.encode()


def decoded(data):
    return None if data is None else data.decode()


def headers_of(record):
    return [(name, value.encode()) for name, value in record["headers"]]


def as_read(message):
    """Both Python libraries give records the same fields."""
    return {
        "partition": message.partition,
        "offset": message.offset,
        "key": decoded(message.key),
        "value": decoded(message.value),
        "headers": [[name, value.decode()] for name, value in message.headers],
        "timestamp": message.timestamp,
    }
