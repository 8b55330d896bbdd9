# Three klamm nodes with TLS and logins, for Kubernetes 1.28 or later. Nothing is reachable from outside the cluster.
# It needs your image and the Secret klamm-tls: see docs/servers/kubernetes.md.
apiVersion: v1
kind: Service
metadata:
  name: klamm
spec:
  clusterIP: None
  # Nodes need each other's names to become ready, and an unready node still leads partitions.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: klamm
  ports:
    - {name: clients, port: 9092}
    - {name: controller, port: 9093}
    - {name: metrics, port: 9404}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: klamm
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: klamm
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: klamm
spec:
  serviceName: klamm
  # Further pods are only brokers. Move their replicas away before you lower this.
  replicas: 3
  # No node becomes ready alone.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: klamm
  template:
    metadata:
      labels:
        app.kubernetes.io/name: klamm
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: klamm
      automountServiceAccountToken: false
      # The variables of a Service named kafka-… would be read as settings.
      enableServiceLinks: false
      # Four minutes for the stop hook, and five in which the node hands over its partitions and syncs its logs.
      terminationGracePeriodSeconds: 540
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: klamm
          image: klamm
          command: [klamm, serve, --environment, --tls=/etc/kafka/secrets, --user=admin]
          env:
            - name: NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: DOMAIN
              value: klamm.$(NAMESPACE).svc
            - name: KAFKA_NODE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            - name: KAFKA_CONTROLLER_QUORUM_VOTERS
              value: 0@klamm-0.$(DOMAIN):9093,1@klamm-1.$(DOMAIN):9093,2@klamm-2.$(DOMAIN):9093
            # Without a host, a listener accepts IPv4 and IPv6.
            - name: KAFKA_LISTENERS
              value: CLIENTS://:9092,CONTROLLER://:9093
            - name: KAFKA_ADVERTISED_LISTENERS
              value: CLIENTS://klamm-$(KAFKA_NODE_ID).$(DOMAIN):9092
            - name: KAFKA_LISTENER_SECURITY_PROTOCOL_MAP
              value: CLIENTS:SASL_SSL,CONTROLLER:SSL
            - {name: KAFKA_INTER_BROKER_LISTENER_NAME, value: CLIENTS}
            - {name: KAFKA_CONTROLLER_LISTENER_NAMES, value: CONTROLLER}
            - {name: KAFKA_KLAMM_METRICS_LISTENER, value: ":9404"}
            # A node that gave up waiting for the others would be restarted ever more rarely, and might never meet them.
            - {name: KAFKA_INITIAL_BROKER_REGISTRATION_TIMEOUT_MS, value: "2147483647"}
            - {name: KAFKA_DEFAULT_REPLICATION_FACTOR, value: "3"}
            - {name: KAFKA_MIN_INSYNC_REPLICAS, value: "2"}
            # Otherwise a client that comes before the third node would get fewer.
            - {name: KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR, value: "3"}
            - {name: KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR, value: "3"}
            - {name: KAFKA_SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR, value: "3"}
            # A new cluster keeps its records until the volumes are full. This deletes them after seven days:
            # - {name: KAFKA_LOG_RETENTION_MS, value: "604800000"}
            # For the stop hook, and for commands in 'kubectl exec'.
            - {name: KLAMM_CLIENT_CONFIG, value: /var/lib/kafka/data/client.properties}
          ports:
            - {name: clients, containerPort: 9092}
            - {name: controller, containerPort: 9093}
            - {name: metrics, containerPort: 9404}
          # It holds back rollouts and evictions. As a startup or liveness probe, it would kill a node that is catching up.
          readinessProbe:
            httpGet: {path: /in-sync, port: metrics}
            # The cluster's DNS may give the pod's old address for this long. Parallel rollouts may ignore minReadySeconds.
            initialDelaySeconds: 30
            periodSeconds: 2
            timeoutSeconds: 2
          # It also passes while a node recovers its logs or waits for the others.
          livenessProbe:
            httpGet: {path: /health, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          # A rollout stops a pod even while another is down. This hook then delays the stop, for up to four minutes.
          lifecycle:
            preStop:
              exec:
                command:
                  - bash
                  - -c
                  - |
                    exec &> /dev/null
                    get() { printf 'GET /%s HTTP/1.0\r\n\r\n' "$2" | nc -w 3 "$1" 9404; }
                    passes() { get "$@" | grep '^HTTP/1.. 200'; }
                    # While this port is open, the other pods know that this one is about to stop.
                    { nc -6 -lk 9405 || nc -lk 9405; } &
                    stays() { ! nc -z -w 2 "klamm-$1.$DOMAIN" 9405 && passes "klamm-$1.$DOMAIN" ready; }
                    # Clients may have a pod's old address for 30 seconds, and its followers may be other pods than the voters.
                    is_settled() {
                      get "$1" metrics | awk '/^process_start_time_seconds/ { age = systime() - $2 }
                        /^kafka_server_replicamanager_underreplicatedpartitions/ { behind = $2 }
                        END { exit age < 30 || behind }'
                    }
                    is_my_turn() {
                      # Other failures than 4, such as a wrong password, leave the decision to the probes.
                      klamm cluster wait --allow-downtime --timeout 5s
                      (($? != 4)) || return
                      for ((n = 0; ; n++)); do
                        pod=klamm-$n.$DOMAIN
                        ((n == KAFKA_NODE_ID)) && pod=localhost
                        if ((n < 3 || n <= KAFKA_NODE_ID)); then
                          passes $pod in-sync || return
                        else
                          passes $pod ready || return 0
                        fi
                        is_settled $pod || return
                        # Of two pods that are about to stop, the lower one goes first.
                        ((n >= KAFKA_NODE_ID)) || stays $n || return
                      done
                    }
                    # Nothing depends on a broker without replicas.
                    ((KAFKA_NODE_ID >= 3)) && get localhost metrics | grep '_replicamanager_partitioncount 0$' && exit
                    # A pod that is broken from the start does not wait, nor do all voters together. One probe may fail by chance.
                    probe=in-sync failures=0
                    # The pause lets a pod leave that has just taken its turn.
                    while ((SECONDS < 240 && failures < 3)) && sleep 2; do
                      if passes localhost $probe && { stays 0 || stays 1 || stays 2; }; then
                        probe=ready failures=0
                        is_my_turn && break
                      else
                        ((failures++))
                      fi
                    done
                    exit 0
          resources:
            requests: {cpu: 250m, memory: 512Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/kafka/data}
            - {name: tls, mountPath: /etc/kafka/secrets, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: tls
          secret:
            secretName: klamm-tls
            defaultMode: 288 # 0440
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
