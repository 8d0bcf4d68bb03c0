apiVersion: v1
kind: Service
metadata:
  name: {{ include "kvorum.name" . }}-peers
  labels:
    {{- include "kvorum.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # No node is ready before the nodes have found each other.
  publishNotReadyAddresses: true
  selector:
    {{- include "kvorum.labels" . | nindent 4 }}
  ports:
    - name: peer
      port: 7401
      targetPort: peer
---
{{ include "kvorum.service" (dict "root" . "suffix" "" "ports" (dict "grpc" 7400) "values" .Values.grpc) }}
{{- if .Values.redis.enabled }}
{{- $ports := dict "redis" 6379 "redis-sentinel" 26379 "redis-cluster" 7000 }}
---
{{ include "kvorum.service" (dict "root" . "suffix" "-redis" "ports" $ports "values" .Values.redis) }}
{{- end }}
{{- if (.Values.memcached).enabled }}
---
{{ include "kvorum.service" (dict "root" . "suffix" "-memcached" "ports" (dict "memcached" 11211) "values" .Values.memcached) }}
{{- end }}
---
{{ include "kvorum.service" (dict "root" . "suffix" "-console" "ports" (dict "http" 7402) "values" (dict "serviceType" "ClusterIP")) }}
