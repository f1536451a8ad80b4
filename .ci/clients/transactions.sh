# shellcheck shell=bash
# shellcheck disable=SC2154 # .ci/smoke and install.sh set the variables.
# The part `transactions` of .ci/smoke: client libraries, Kafka's tools, and frameworks in their exactly-once modes.

transaction_tests=(java librdkafka java-3 franz-go sarama kafkajs aiokafka tools streams streams-2 connect flink)

# compile_java POM CLASS: compiles java/transactions/CLASS.java with the jars of java/POM, and sets `classpath`.
compile_java() {
    need_jars "$clients/java/$1"
    classpath="$tmp/classes-$1:$jars/*"
    javac -J-XX:+UseSerialGC -J-XX:TieredStopAtLevel=1 -proc:none -cp "$jars/*" -d "$tmp/classes-$1" \
        "$clients/java/transactions/$2.java"
}

# transaction_client [OPTION] NAME COMMAND...
transaction_client() {
    program transactions 900 "$python" "$clients/transactions.py" "$tidelog" "$tmp" "$@"
}

# java_transaction_client NAME POM
java_transaction_client() {
    compile_java "$2" TransactionalClient
    transaction_client "$1" java -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp "$classpath" TransactionalClient
}

# exactly_once FRAMEWORK CLASSPATH [OPTION...]
exactly_once() {
    program "exactly-once-$1" 1200 "$python" "$clients/exactly_once.py" "$tidelog" "$tmp" "$@"
}

transaction_test() {
    case $1 in
        java) java_transaction_client java pom.xml ;;
        java-3) java_transaction_client java-3 clients-3.xml ;;
        librdkafka | aiokafka) transaction_client "$1" "$python" "$clients/python/transactional.py" "$1" ;;
        kafkajs)
            need_js_clients
            transaction_client --no-commit-retry kafkajs node "$clients/js/transactional.js"
            ;;
        franz-go | sarama)
            need_go_clients
            [ -n "$go_clients" ] || { echo "left out: $1"; return; }
            transaction_client "$1" "$go_clients" transactions "$1"
            ;;
        tools)
            need_jars "$clients/java/tools.xml"
            program transactions-command 600 "$python" "$clients/transactions_command.py" "$tidelog" "$tmp" "$jars"
            ;;
        streams)
            compile_java streams.xml CountAndJoin
            exactly_once streams "$classpath" --rounds 1
            ;;
        streams-2)
            compile_java streams.xml CountAndJoin
            exactly_once streams "$classpath" --rounds 6 --instances 2
            ;;
        connect)
            need_jars "$clients/java/connect.xml"
            exactly_once connect "$jars/*"
            ;;
        flink)
            compile_java flink.xml FlinkCopy
            exactly_once flink "$classpath"
            ;;
        *)
            echo "unknown transaction test $1; choose from: ${transaction_tests[*]}" >&2
            exit 2
            ;;
    esac
}

# transactions_part [TEST...]: runs the named tests, or all.
transactions_part() {
    local name started
    [ $# -gt 0 ] || set -- "${transaction_tests[@]}"
    need_python_clients
    for name in "$@"; do
        started=$SECONDS
        transaction_test "$name"
        echo "transactions $name took $((SECONDS - started)) s"
    done
}
