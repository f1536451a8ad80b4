# shellcheck shell=bash
# shellcheck disable=SC2154 # .ci/smoke and install.sh set the variables.
# The part `workers` of .ci/smoke: clusters of tidelog's distributed Connect workers.

worker_tests=({rest,faults,faults-exactly-once,migration,migration-exactly-once}{,-on-kafka})

# Sets `classpath` to Kafka's Connect worker, with a connector class that tidelog does not have.
compile_java_only_connector() {
    local classes=$tmp/classes-workers
    need_jars "$clients/java/connect.xml"
    classpath="$classes:$jars/*"
    mkdir -p "$classes/META-INF/services"
    echo JavaOnlySource >"$classes/META-INF/services/org.apache.kafka.connect.source.SourceConnector"
    javac -J-XX:+UseSerialGC -J-XX:TieredStopAtLevel=1 -proc:none -cp "$jars/*" -d "$classes" \
        "$clients/java/workers/JavaOnlySource.java"
}

worker_test() {
    local seconds=${FAULT_SECONDS:-0} options=()
    if [[ " ${worker_tests[*]} " != *" $1 "* ]]; then
        echo "unknown worker test $1; choose from: ${worker_tests[*]}" >&2
        exit 2
    fi
    [[ $1 != *-exactly-once* ]] || options+=(--exactly-once)
    [[ $1 != faults* ]] || options+=(--brokers 3 --seconds "$seconds")
    if [[ $1 == migration* ]]; then
        compile_java_only_connector
        options+=(--connect "$classpath")
    fi
    if [[ $1 == *-on-kafka ]]; then
        need_jars "$clients/java/tools.xml"
        options+=(--kafka "$jars/*")
    fi
    program "workers-$1" $((seconds + 900)) \
        "$python" "$clients/workers.py" "$tidelog" "$tmp/$1" "${1%%-*}" ${options[@]+"${options[@]}"}
}

# workers_part [TEST...]: runs the named tests, or all.
workers_part() {
    local name started
    [ $# -gt 0 ] || set -- "${worker_tests[@]}"
    need_python_clients
    for name in "$@"; do
        started=$SECONDS
        worker_test "$name"
        echo "workers $name took $((SECONDS - started)) s"
    done
}
