# shellcheck shell=bash
# The part `security` of .ci/smoke.
# Tests: kcat librdkafka java kafka-python aiokafka franz-go sarama kafka-go kafkajs librdkafka-extended java-extended
# tools compare quotas

security_part() {
    command -v openssl >/dev/null || apt_install openssl
    e2e_part security "$@"
}
