# Three brokers for development, without TLS or logins. Ports are published on the host's loopback address only.
#   docker compose -f node/deploy/docker/compose.yaml up --build --wait
# Clients on the host connect to 127.0.0.1:9092, and clients in other containers to broker1:19092.
# The first broker also runs a schema registry on port 8081 and a REST proxy on port 8082.
name: tidelog

x-broker: &broker
  build:
    context: ../../..
    dockerfile: node/deploy/docker/Dockerfile
  restart: unless-stopped
  stop_grace_period: 1m
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  ulimits:
    nofile: 16384
  healthcheck:
    test: [CMD, curl, --silent, --fail-with-body, "http://127.0.0.1:9080/readyz"]
    interval: 5s
    start_period: 1m

x-settings: &settings
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@broker1:9093,2@broker2:9093,3@broker3:9093
  KAFKA_LISTENERS: INTERNAL://0.0.0.0:19092,HOST://0.0.0.0:9092,CONTROLLER://0.0.0.0:9093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,HOST:PLAINTEXT,CONTROLLER:PLAINTEXT

services:
  broker1:
    <<: *broker
    command:
      - node
      - --config-env
      - --admin-listen=0.0.0.0:9080
      - --schema-registry=0.0.0.0:8081
      - --rest-proxy=0.0.0.0:8082
      # Both need no login, like the Kafka port. The same flag would open the console.
      - --http-auth=none
      - --console=off
    environment:
      <<: *settings
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://broker1:19092,HOST://127.0.0.1:9092
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:9291:9080", "127.0.0.1:8081:8081", "127.0.0.1:8082:8082"]
    volumes: ["data1:/var/lib/kafka/data"]

  broker2:
    <<: *broker
    environment:
      <<: *settings
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://broker2:19092,HOST://127.0.0.1:9093
    ports: ["127.0.0.1:9093:9092", "127.0.0.1:9292:9080"]
    volumes: ["data2:/var/lib/kafka/data"]

  broker3:
    <<: *broker
    environment:
      <<: *settings
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://broker3:19092,HOST://127.0.0.1:9094
    ports: ["127.0.0.1:9094:9092", "127.0.0.1:9293:9080"]
    volumes: ["data3:/var/lib/kafka/data"]

volumes:
  data1:
  data2:
  data3:
