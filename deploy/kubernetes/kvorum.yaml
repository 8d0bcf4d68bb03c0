---
# Source: kvorum/templates/disruption-budget.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: kvorum
  labels:
    app.kubernetes.io/name: kvorum
    app.kubernetes.io/instance: "kvorum"
spec:
  # The budget counts ready pods, so the readiness probe sets the pace of a drain.
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: kvorum
      app.kubernetes.io/instance: "kvorum"

---
# Source: kvorum/templates/services.yaml
apiVersion: v1
kind: Service
metadata:
  name: kvorum-peers
  labels:
    app.kubernetes.io/name: kvorum
    app.kubernetes.io/instance: "kvorum"
spec:
  clusterIP: None
  # No node is ready before the nodes have found each other.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: kvorum
    app.kubernetes.io/instance: "kvorum"
  ports:
    - name: peer
      port: 7401
      targetPort: peer
---
# Source: kvorum/templates/services.yaml
apiVersion: v1
kind: Service
metadata:
  name: kvorum
  labels:
    app.kubernetes.io/name: kvorum
    app.kubernetes.io/instance: "kvorum"
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: kvorum
    app.kubernetes.io/instance: "kvorum"
  ports:
    - name: grpc
      port: 7400
      targetPort: grpc
---
# Source: kvorum/templates/services.yaml
apiVersion: v1
kind: Service
metadata:
  name: kvorum-redis
  labels:
    app.kubernetes.io/name: kvorum
    app.kubernetes.io/instance: "kvorum"
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: kvorum
    app.kubernetes.io/instance: "kvorum"
  ports:
    - name: redis
      port: 6379
      targetPort: redis
    - name: redis-cluster
      port: 7000
      targetPort: redis-cluster
    - name: redis-sentinel
      port: 26379
      targetPort: redis-sentinel
---
# Source: kvorum/templates/services.yaml
apiVersion: v1
kind: Service
metadata:
  name: kvorum-console
  labels:
    app.kubernetes.io/name: kvorum
    app.kubernetes.io/instance: "kvorum"
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: kvorum
    app.kubernetes.io/instance: "kvorum"
  ports:
    - name: http
      port: 7402
      targetPort: http

---
# Source: kvorum/templates/statefulset.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kvorum
  labels:
    app.kubernetes.io/name: kvorum
    app.kubernetes.io/instance: "kvorum"
spec:
  # Run `kvctl node leave` before you lower this. Stopping a pod does not decommission its node.
  replicas: 3
  serviceName: kvorum-peers
  # The first pod is not ready until the others run. Updates still replace one pod at a time, but
  # even while another is down: run `kvctl health` first.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: kvorum
      app.kubernetes.io/instance: "kvorum"
  template:
    metadata:
      labels:
        app.kubernetes.io/name: kvorum
        app.kubernetes.io/instance: "kvorum"
      annotations:
        prometheus.io/path: /metrics
        prometheus.io/port: "7402"
        prometheus.io/scrape: "true"
    spec:
      # The variables of a Service named kvorum would look like settings.
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 35
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: kvorum
                  app.kubernetes.io/instance: "kvorum"
      containers:
        - name: kvnode
          image: "kvorum:0.4.0"
          imagePullPolicy: IfNotPresent
          command: [/usr/bin/kvnode]
          args: [run]
          # Variables instead of flags, so that `kvnode config` in the pod shows the settings.
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: KVORUM_NAME
              value: $(POD_NAME)
            - name: KVORUM_DATA_DIR
              value: /var/lib/kvorum/data
            - name: KVORUM_LISTEN
              value: "0.0.0.0:7400"
            - name: KVORUM_PEER_LISTEN
              value: "0.0.0.0:7401"
            - name: KVORUM_HTTP_LISTEN
              value: "0.0.0.0:7402"
            - name: KVORUM_REDIS_LISTEN
              value: "0.0.0.0:6379"
            - name: KVORUM_REDIS_SENTINEL_LISTEN
              value: "0.0.0.0:26379"
            - name: KVORUM_REDIS_CLUSTER_LISTEN
              value: "0.0.0.0:7000"
            - name: KVORUM_ADVERTISE
              value: $(POD_NAME).kvorum-peers.$(POD_NAMESPACE).svc.cluster.local:7400
            - name: KVORUM_PEER_ADVERTISE
              value: $(POD_NAME).kvorum-peers.$(POD_NAMESPACE).svc.cluster.local:7401
            - name: KVORUM_SEEDS
              value: kvorum-0.kvorum-peers.$(POD_NAMESPACE).svc.cluster.local:7401,kvorum-1.kvorum-peers.$(POD_NAMESPACE).svc.cluster.local:7401,kvorum-2.kvorum-peers.$(POD_NAMESPACE).svc.cluster.local:7401,kvorum-peers.$(POD_NAMESPACE).svc.cluster.local:7401
            - name: KVORUM_HTTP_HOSTS
              value: kvorum-console,kvorum-console.$(POD_NAMESPACE),kvorum-console.$(POD_NAMESPACE).svc,kvorum-console.$(POD_NAMESPACE).svc.cluster.local
            - name: KVORUM_INITIAL_NODES
              value: "3"
            - name: KVORUM_REPLICATION
              value: "3"
            - name: KVORUM_PARTITIONS
              value: "256"
            - name: KVORUM_MEMORY
              value: 1024MiB
            - name: KVORUM_CLUSTER_KEY_FILE
              value: /etc/kvorum/key/cluster.key
            - name: KVORUM_TLS_DIR
              value: /etc/kvorum/tls
            - name: KVORUM_SHARDS
              value: "1"
          ports:
            - name: grpc
              containerPort: 7400
            - name: peer
              containerPort: 7401
            - name: http
              containerPort: 7402
            - name: redis
              containerPort: 6379
            - name: redis-sentinel
              containerPort: 26379
            - name: redis-cluster
              containerPort: 7000
          # Half an hour to open the store. Not /readyz: a node that waits for others must live.
          startupProbe:
            httpGet:
              path: /livez
              port: http
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 900
          livenessProbe:
            httpGet:
              path: /livez
              port: http
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # An update or a drain stops the next pod once this one is ready, so readiness includes
          # the time for a restarted node to receive its hints. minReadySeconds cannot do that: a
          # disruption budget ignores it, and so does a Parallel update in Kubernetes 1.33.
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
            # The kubelet probes a starting pod more often than its period, but never this early.
            initialDelaySeconds: 15
            periodSeconds: 5
            timeoutSeconds: 3
            # Hints arrive only after the peers have reached the node, which stale DNS delays and
            # /readyz reports. Five successes then span 15 s, even with one extra probe.
            successThreshold: 5
            failureThreshold: 2
          # Services still route to a pod for a moment after its deletion. Needs Kubernetes 1.30.
          lifecycle:
            preStop:
              sleep:
                seconds: 5
          resources:
            requests:
              cpu: "1"
              memory: 1536Mi
            limits:
              memory: 1536Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /var/lib/kvorum
            - name: key
              mountPath: /etc/kvorum/key
              readOnly: true
            - name: tls
              mountPath: /etc/kvorum/tls
              readOnly: true
      volumes:
        - name: key
          secret:
            secretName: "kvorum-key"
            defaultMode: 288 # 0440: root owns the files, and the node reads them through fsGroup.
        - name: tls
          secret:
            secretName: "kvorum-tls"
            defaultMode: 288 # 0440: root owns the files, and the node reads them through fsGroup.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
