{{- $name := include "kvorum.name" . -}}
{{- $listen := .Values.listenAddress -}}
{{- if and .Release.IsInstall (lt (int .Values.replicas) (int .Values.bootstrap.nodes)) -}}
{{- fail (printf "the cluster would wait for %d nodes, but replicas is %d: set bootstrap.nodes=%d" (int .Values.bootstrap.nodes) (int .Values.replicas) (int .Values.replicas)) -}}
{{- end -}}
{{- if not (or .Values.open (and .Values.secrets.clusterKey .Values.secrets.tls)) -}}
{{- fail "the cluster needs credentials: set secrets.clusterKey and secrets.tls to Secrets with the files of `kvctl cert create` (see docs/operating/kubernetes.md). Or set open=true, which lets every pod read and change all data; a running open cluster needs that to be upgraded" -}}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels:
    {{- include "kvorum.labels" . | nindent 4 }}
spec:
  # Run `kvctl node leave` before you lower this. Stopping a pod does not decommission its node.
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-peers
  # The first pod is not ready until the others run. Updates still replace one pod at a time, but
  # even while another is down: run `kvctl health` first.
  podManagementPolicy: Parallel
  {{- with .Values.updateStrategy }}
  updateStrategy:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  selector:
    matchLabels:
      {{- include "kvorum.labels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "kvorum.labels" . | nindent 8 }}
      {{- $annotations := deepCopy .Values.podAnnotations }}
      {{- if .Values.prometheusAnnotations }}
      {{- $annotations = merge $annotations (dict "prometheus.io/scrape" "true" "prometheus.io/port" "7402" "prometheus.io/path" "/metrics") }}
      {{- end }}
      {{- with $annotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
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
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "kvorum.labels" . | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "kvorum.labels" . | nindent 20 }}
          {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      containers:
        - name: kvnode
          image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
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
              value: "{{ $listen }}:7400"
            - name: KVORUM_PEER_LISTEN
              value: "{{ $listen }}:7401"
            - name: KVORUM_HTTP_LISTEN
              value: "{{ $listen }}:7402"
            {{- if .Values.redis.enabled }}
            - name: KVORUM_REDIS_LISTEN
              value: "{{ $listen }}:6379"
            - name: KVORUM_REDIS_SENTINEL_LISTEN
              value: "{{ $listen }}:26379"
            - name: KVORUM_REDIS_CLUSTER_LISTEN
              value: "{{ $listen }}:7000"
            {{- end }}
            {{- if (.Values.memcached).enabled }}
            - name: KVORUM_MEMCACHED_LISTEN
              value: "{{ $listen }}:11211"
            {{- end }}
            - name: KVORUM_ADVERTISE
              value: $(POD_NAME).{{ include "kvorum.peers" . }}:7400
            - name: KVORUM_PEER_ADVERTISE
              value: $(POD_NAME).{{ include "kvorum.peers" . }}:7401
            - name: KVORUM_SEEDS
              value: {{ include "kvorum.seeds" . }}
            - name: KVORUM_HTTP_HOSTS
              value: {{ include "kvorum.consoleHosts" . }}
            - name: KVORUM_INITIAL_NODES
              value: {{ quote .Values.bootstrap.nodes }}
            - name: KVORUM_REPLICATION
              value: {{ quote .Values.bootstrap.replication }}
            - name: KVORUM_PARTITIONS
              value: {{ quote .Values.bootstrap.partitions }}
            - name: KVORUM_MEMORY
              value: {{ include "kvorum.memoryBudget" . }}
            {{- if .Values.open }}
            - name: KVORUM_OPEN
              value: "true"
            {{- end }}
            {{- if .Values.secrets.clusterKey }}
            - name: KVORUM_CLUSTER_KEY_FILE
              value: /etc/kvorum/key/cluster.key
            {{- end }}
            {{- if .Values.secrets.tls }}
            - name: KVORUM_TLS_DIR
              value: /etc/kvorum/tls
            {{- end }}
            {{- range $key, $value := .Values.settings }}
            - name: KVORUM_{{ $key | upper | replace "-" "_" }}
              {{- /* toJson keeps a large number out of scientific notation. */}}
              value: {{ ternary $value (toJson $value) (kindIs "string" $value) | quote }}
            {{- end }}
          ports:
            - name: grpc
              containerPort: 7400
            - name: peer
              containerPort: 7401
            - name: http
              containerPort: 7402
            {{- if .Values.redis.enabled }}
            - name: redis
              containerPort: 6379
            - name: redis-sentinel
              containerPort: 26379
            - name: redis-cluster
              containerPort: 7000
            {{- end }}
            {{- if (.Values.memcached).enabled }}
            - name: memcached
              containerPort: 11211
            {{- end }}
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
          {{- if semverCompare ">=1.30-0" .Capabilities.KubeVersion.Version }}
          # Services still route to a pod for a moment after its deletion. Needs Kubernetes 1.30.
          lifecycle:
            preStop:
              sleep:
                seconds: 5
          {{- end }}
          resources:
            requests:
              cpu: {{ quote .Values.resources.cpu }}
              memory: {{ .Values.resources.memory }}
            limits:
              memory: {{ .Values.resources.memory }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /var/lib/kvorum
            {{- if .Values.secrets.clusterKey }}
            - name: key
              mountPath: /etc/kvorum/key
              readOnly: true
            {{- end }}
            {{- if .Values.secrets.tls }}
            - name: tls
              mountPath: /etc/kvorum/tls
              readOnly: true
            {{- end }}
      {{- if or .Values.secrets.clusterKey .Values.secrets.tls }}
      volumes:
        {{- range $volume, $secret := dict "key" .Values.secrets.clusterKey "tls" .Values.secrets.tls }}
        {{- if $secret }}
        - name: {{ $volume }}
          secret:
            secretName: {{ quote $secret }}
            defaultMode: 288 # 0440: root owns the files, and the node reads them through fsGroup.
        {{- end }}
        {{- end }}
      {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
