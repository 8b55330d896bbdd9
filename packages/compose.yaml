# Three klamm nodes on one machine, with TLS and the super user "admin". docs/servers/containers.md is the guide.
#
# Containers of this project connect to kafka1:9092, kafka2:9092 and kafka3:9092, and programs on this machine to
# 127.0.0.1:19092, 127.0.0.1:29092 and 127.0.0.1:39092. Their settings are in /etc/kafka/secrets/client.properties on any node.

x-node: &node
  image: klamm
  # The first node creates the certificate authority and the secret, and the others copy them.
  command:
    - bash
    - -c
    - |
      trap exit TERM
      until [ $$KAFKA_NODE_ID = 1 ] || cp /mnt/secrets/{authority.pem,cluster.secret} /etc/kafka/secrets; do sleep 1; done
      exec klamm serve --environment -d /var/lib/kafka/data --tls=/etc/kafka/secrets --user admin
  restart: unless-stopped
  # A node hands over its partitions and syncs its logs before it exits.
  stop_grace_period: 5m
  healthcheck:
    test: test -s "$$KLAMM_CLIENT_CONFIG" && wget -q -O - http://127.0.0.1:9404/in-sync
    interval: 10s
    # Recovering and catching up can take long.
    start_period: 10m

x-settings: &settings
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka1:9093,2@kafka2:9093,3@kafka3:9093
  KAFKA_LISTENERS: INTERNAL://:9092,CONTROLLER://:9093,HOST://:9094
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:SASL_SSL,CONTROLLER:SSL,HOST:SASL_SSL
  KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2
  # Also if a client needs one of these topics before the third broker has joined.
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 3
  KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 3
  KAFKA_SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR: 3
  # A new cluster keeps its records until the disks are full. This deletes them after seven days:
  # KAFKA_LOG_RETENTION_MS: 604800000
  KAFKA_KLAMM_METRICS_LISTENER: 127.0.0.1:9404
  # For 'docker compose exec kafka1 klamm …'.
  KLAMM_BOOTSTRAP: kafka1:9092,kafka2:9092,kafka3:9092
  KLAMM_CLIENT_CONFIG: /etc/kafka/secrets/client.properties

services:
  kafka1:
    <<: *node
    hostname: kafka1
    environment:
      <<: *settings
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://kafka1:9092,CONTROLLER://kafka1:9093,HOST://127.0.0.1:19092
    ports: ["127.0.0.1:19092:9094"]
    volumes: ["data1:/var/lib/kafka/data", "secrets:/etc/kafka/secrets"]

  kafka2:
    <<: *node
    hostname: kafka2
    environment:
      <<: *settings
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://kafka2:9092,CONTROLLER://kafka2:9093,HOST://127.0.0.1:29092
    ports: ["127.0.0.1:29092:9094"]
    volumes: ["data2:/var/lib/kafka/data", "secrets:/mnt/secrets:ro"]

  kafka3:
    <<: *node
    hostname: kafka3
    environment:
      <<: *settings
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://kafka3:9092,CONTROLLER://kafka3:9093,HOST://127.0.0.1:39092
    ports: ["127.0.0.1:39092:9094"]
    volumes: ["data3:/var/lib/kafka/data", "secrets:/mnt/secrets:ro"]

volumes:
  data1:
  data2:
  data3:
  secrets:
