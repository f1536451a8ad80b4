# shellcheck shell=bash
# shellcheck disable=SC2154 # .ci/smoke sets the variables.
# The part `transactions` of .ci/smoke, and the function that runs a folder of node/e2e as such a part.
# Tests: java java-3 librdkafka aiokafka franz-go sarama kafkajs tools streams streams-2 connect flink

# e2e_part FOLDER [TEST...]: runs the named tests, or all. A name selects a parameter `[NAME]` or a file `test_NAME.py`.
e2e_part() {
    local folder=$1 name
    shift
    for name in "${@:-}"; do
        program "$folder${name:+-$name}" $((${FAULT_SECONDS:-0} * 4 + 7200)) \
            pytest -q -rpfP "$here/../node/e2e/$folder" -k "${name:+[$name] or (test_$name.py and not [)}"
    done
}

transactions_part() { e2e_part transactions "$@"; }
