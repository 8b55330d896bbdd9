# An hourly backup of the cluster of kubernetes.yaml, into a volume of its own.
# It needs your image and the Secret klamm-backup: see docs/servers/kubernetes.md.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: klamm-backup
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 50Gi}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: klamm-backup
spec:
  # Runs have to be closer together than the shortest retention.ms and delete.retention.ms of the topics.
  schedule: "0 * * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # A second attempt would pass, and so hide that the first has found a gap.
      backoffLimit: 0
      template:
        metadata:
          # Not the nodes' label, which their Service, budget and anti-affinity select.
          labels:
            app.kubernetes.io/name: klamm-backup
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          # It syncs what it has copied when it is stopped.
          terminationGracePeriodSeconds: 300
          securityContext:
            runAsNonRoot: true
            fsGroup: 1000
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: backup
              image: klamm
              # 'man klamm-backup' explains further arguments, such as --keep=90d and --throttle=20MiB.
              command: [klamm, backup, /backup/klamm]
              env:
                - name: NAMESPACE
                  valueFrom:
                    fieldRef:
                      fieldPath: metadata.namespace
                - name: DOMAIN
                  value: klamm.$(NAMESPACE).svc
                - name: KLAMM_BOOTSTRAP
                  value: klamm-0.$(DOMAIN):9092,klamm-1.$(DOMAIN):9092,klamm-2.$(DOMAIN):9092
                - {name: KLAMM_CLIENT_CONFIG, value: /etc/kafka/secrets/client.properties}
              resources:
                requests: {cpu: 100m, memory: 256Mi}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: backup, mountPath: /backup}
                - {name: login, mountPath: /etc/kafka/secrets, readOnly: true}
          volumes:
            - name: backup
              persistentVolumeClaim: {claimName: klamm-backup}
            - name: login
              secret:
                secretName: klamm-backup
                defaultMode: 288 # 0440
