# A three-node Moldau cluster for development. It keeps working while any one node is down.
#
#   docker build -f deploy/docker/Dockerfile -t moldau .
#   docker compose up --wait
#
# Kafka clients on this machine use localhost:9092, localhost:9192 and localhost:9292. Clients in other containers of
# this file use moldau1:19092, moldau2:19092 and moldau3:19092. The console is at http://localhost:9080.
#
# There is no encryption and no authentication, so the ports are published only on the loopback interface.
# See docs/guides/containers.md.
name: moldau

x-node: &node
  image: moldau
  restart: unless-stopped
  stop_grace_period: 1m
  healthcheck:
    test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:9080/readyz"]
    interval: 2s
    timeout: 5s
    start_period: 5m

x-settings: &settings
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS: moldau1:9093,moldau2:9093,moldau3:9093
  KAFKA_LISTENERS: INTERNAL://:19092,HOST://:9092,CONTROLLER://:9093
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,HOST:PLAINTEXT,CONTROLLER:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_DEFAULT_REPLICATION_FACTOR: "3"
  KAFKA_MIN_INSYNC_REPLICAS: "2"
  KAFKA_MOLDAU_CONSOLE_ENABLE: "true"
  KAFKA_MOLDAU_HTTP_KAFKA_LISTENER: INTERNAL
  KAFKA_MOLDAU_REGISTRY_LISTENER: ":8081"
  KAFKA_MOLDAU_REST_LISTENER: ":8082"
  KAFKA_MOLDAU_CONNECT_LISTENER: ":8083"
  KAFKA_MOLDAU_SQL_LISTENER: ":8088"
  KAFKA_MOLDAU_HTTP_ALLOWED_HOSTS: moldau1,moldau2,moldau3
  # The bootstrap server for commands such as 'docker compose exec moldau1 moldau topics list'.
  MOLDAU_BROKERS: localhost:19092

services:
  moldau1:
    <<: *node
    environment:
      <<: *settings
      KAFKA_NODE_ID: "1"
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://moldau1:19092,CONTROLLER://moldau1:9093,HOST://localhost:9092
    ports:
      - 127.0.0.1:9092:9092
      - 127.0.0.1:9080:9080
      - 127.0.0.1:8081:8081 # The schema registry.
      - 127.0.0.1:8082:8082 # The REST proxy.
      - 127.0.0.1:8083:8083 # Kafka Connect.
      - 127.0.0.1:8088:8088 # Streaming SQL.
    volumes:
      - data1:/var/lib/kafka/data

  moldau2:
    <<: *node
    environment:
      <<: *settings
      KAFKA_NODE_ID: "2"
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://moldau2:19092,CONTROLLER://moldau2:9093,HOST://localhost:9192
    ports:
      - 127.0.0.1:9192:9092
      - 127.0.0.1:9180:9080
    volumes:
      - data2:/var/lib/kafka/data

  moldau3:
    <<: *node
    environment:
      <<: *settings
      KAFKA_NODE_ID: "3"
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://moldau3:19092,CONTROLLER://moldau3:9093,HOST://localhost:9292
    ports:
      - 127.0.0.1:9292:9092
      - 127.0.0.1:9280:9080
    volumes:
      - data3:/var/lib/kafka/data

volumes:
  data1:
  data2:
  data3:
