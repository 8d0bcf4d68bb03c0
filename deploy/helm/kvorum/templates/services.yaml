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
{{ include "kvorum.service" (dict "root" . "suffix" "" "portName" "grpc" "port" 7400 "values" .Values.grpc) }}
{{- if .Values.redis.enabled }}
---
{{ include "kvorum.service" (dict "root" . "suffix" "-redis" "portName" "redis" "port" 6379 "values" .Values.redis) }}
{{- end }}
---
{{ include "kvorum.service" (dict "root" . "suffix" "-console" "portName" "http" "port" 7402 "values" (dict "serviceType" "ClusterIP")) }}
