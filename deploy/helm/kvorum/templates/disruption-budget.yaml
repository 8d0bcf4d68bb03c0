apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "kvorum.name" . }}
  labels:
    {{- include "kvorum.labels" . | nindent 4 }}
spec:
  # The budget counts ready pods, so the readiness probe sets the pace of a drain.
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "kvorum.labels" . | nindent 6 }}
