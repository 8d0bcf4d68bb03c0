---
# Source: kvorum/templates/backup.yaml
apiVersion: batch/v1
kind: CronJob
metadata:
  name: kvorum-backup
  labels:
    app.kubernetes.io/name: kvorum
    app.kubernetes.io/instance: "kvorum"
spec:
  schedule: "0 */6 * * *"
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 3600
  jobTemplate:
    spec:
      # A retry resumes the backup.
      backoffLimit: 3
      # A job whose pod never starts would block all later ones.
      activeDeadlineSeconds: 86400
      template:
        metadata:
          # Not the nodes' labels, which the Services and the disruption budget select.
          labels:
            app.kubernetes.io/name: kvorum-backup
            app.kubernetes.io/instance: "kvorum"
        spec:
          restartPolicy: Never
          enableServiceLinks: false
          automountServiceAccountToken: false
          terminationGracePeriodSeconds: 60
          securityContext:
            runAsNonRoot: true
            runAsUser: 10001
            runAsGroup: 10001
            fsGroup: 10001
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile:
              type: RuntimeDefault
          # The image has no shell. As an init container, `create` must succeed before `prune` runs.
          initContainers:
            - name: create
              image: "kvorum:0.4.0"
              imagePullPolicy: IfNotPresent
              command: [/usr/bin/kvctl]
              args:
                - backup
                - create
                - --endpoint=kvorum.$(POD_NAMESPACE).svc.cluster.local:7400
              envFrom:
                - secretRef:
                    name: "kvorum-backup"
              env:
                - name: POD_NAMESPACE
                  valueFrom:
                    fieldRef:
                      fieldPath: metadata.namespace
                - name: KVORUM_TLS_CA
                  value: /etc/kvorum/tls/ca.crt
              resources:
                requests:
                  cpu: "500m"
                  memory: 512Mi
                limits:
                  memory: 512Mi
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities:
                  drop: [ALL]
              volumeMounts:
                - name: tls
                  mountPath: /etc/kvorum/tls
                  readOnly: true
                - name: tmp
                  mountPath: /tmp
          containers:
            - name: prune
              image: "kvorum:0.4.0"
              imagePullPolicy: IfNotPresent
              command: [/usr/bin/kvctl]
              args:
                - backup
                - prune
                - --keep-within=2d
                - --keep-daily=14
              envFrom:
                - secretRef:
                    name: "kvorum-backup"
              env:
                - name: POD_NAMESPACE
                  valueFrom:
                    fieldRef:
                      fieldPath: metadata.namespace
                - name: KVORUM_TLS_CA
                  value: /etc/kvorum/tls/ca.crt
              resources:
                requests:
                  cpu: "500m"
                  memory: 512Mi
                limits:
                  memory: 512Mi
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities:
                  drop: [ALL]
              volumeMounts:
                - name: tls
                  mountPath: /etc/kvorum/tls
                  readOnly: true
                - name: tmp
                  mountPath: /tmp
          volumes:
            - name: tls
              secret:
                secretName: "kvorum-tls"
                defaultMode: 288 # 0440
                items:
                  - key: "ca.crt"
                    path: "ca.crt"
            # For the writes to a journal during its scan.
            - name: tmp
              emptyDir: {}

