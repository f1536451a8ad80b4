# shellcheck shell=bash
# shellcheck disable=SC2154 # .ci/smoke and install.sh set the variables.
# The part `security` of .ci/smoke: TLS, SASL, ACLs and quotas with real clients, and a comparison with Apache Kafka.

security_tests=(kcat {librdkafka,java}{,-extended} kafka-python aiokafka franz-go sarama kafka-go kafkajs tools compare)

# security_client TEST COMMAND...
security_client() {
    local script=("$clients/security.py")
    [[ $1 != *-extended ]] || script+=(--extended)
    program "security-$1" 900 "$python" "${script[@]}" "$tidelog" "$tmp/$1" "${1%-extended}" "${@:2}"
}

security_test() {
    case $1 in
        kcat | librdkafka | librdkafka-extended | kafka-python | aiokafka)
            [ "$1" != kcat ] || need_kcat
            security_client "$1" "$python" "$clients/python/secure.py" "${1%-extended}"
            ;;
        java | java-extended)
            # OAUTHBEARER needs jose4j and Jackson, which kafka-clients alone does not bring.
            need_jars "$clients/java/tools.xml"
            javac -J-XX:+UseSerialGC -J-XX:TieredStopAtLevel=1 -proc:none -Xlint:all,-path -Werror -cp "$jars/*" \
                -d "$tmp/classes" "$clients/java/security/RoundTrip.java"
            security_client "$1" java -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp "$tmp/classes:$jars/*" RoundTrip
            ;;
        franz-go | sarama | kafka-go)
            need_go_clients
            [ -n "$go_clients" ] || { echo "left out: $1"; return; }
            security_client "$1" "$go_clients" secure "$1"
            ;;
        kafkajs)
            need_js_clients
            security_client "$1" node "$clients/js/secure.js"
            ;;
        tools)
            need_jars "$clients/java/tools.xml"
            program security-tools 600 "$python" "$clients/security_tools.py" "$tidelog" "$tmp/$1" "$jars"
            ;;
        compare)
            need_jars "$clients/java/tools.xml"
            program security-compare 1800 "$python" "$clients/acl_comparison.py" "$tidelog" "$tmp/$1" "$jars"
            ;;
        *)
            echo "unknown security test $1; choose from: ${security_tests[*]}" >&2
            exit 2
            ;;
    esac
}

# security_part [TEST...]: runs the named tests, or all.
security_part() {
    local name started
    [ $# -gt 0 ] || set -- "${security_tests[@]}"
    need_python_clients
    command -v openssl >/dev/null || apt_install openssl
    for name in "$@"; do
        started=$SECONDS
        security_test "$name"
        echo "security $name took $((SECONDS - started)) s"
    done
}
