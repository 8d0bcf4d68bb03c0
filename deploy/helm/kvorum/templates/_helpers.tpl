{{/* The name of the StatefulSet, and the prefix of all other names. */}}
{{- define "kvorum.name" -}}
{{- $name := ternary .Release.Name (printf "%s-kvorum" .Release.Name) (contains "kvorum" .Release.Name) -}}
{{- /* A pod's revision label adds 11 characters, and may have 63. */ -}}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,51}$" $name) -}}
{{- fail (printf "%s cannot name a StatefulSet and its Services: choose a release name that starts with a letter, has no dots, and keeps this name within 52 characters" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{/* These are also selectors, which cannot change, so they include no version. */}}
{{- define "kvorum.labels" -}}
app.kubernetes.io/name: kvorum
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* The name of the headless Service in DNS. The kubelet fills in the namespace. */}}
{{- define "kvorum.peers" -}}
{{ include "kvorum.name" . }}-peers.$(POD_NAMESPACE).svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/*
The seeds must not depend on `replicas`, or scaling would restart every pod. All seeds vote in a
bootstrap, so the first pods rule out a second cluster whatever DNS lists. The headless Service adds
all other pods, so that seeds which have lost their volumes find the rest of their cluster.
*/}}
{{- define "kvorum.seeds" -}}
{{- range until (int (min 3 .Values.bootstrap.nodes)) -}}
{{ include "kvorum.name" $ }}-{{ . }}.{{ include "kvorum.peers" $ }}:7401,
{{- end -}}
{{ include "kvorum.peers" . }}:7401
{{- end -}}

{{/* The names that the console accepts in the Host header. */}}
{{- define "kvorum.consoleHosts" -}}
{{- $service := printf "%s-console" (include "kvorum.name" .) -}}
{{- $long := printf "%s.$(POD_NAMESPACE)" $service -}}
{{- $own := list $service $long (printf "%s.svc" $long) (printf "%s.svc.%s" $long .Values.clusterDomain) -}}
{{- concat $own .Values.console.hosts | join "," -}}
{{- end -}}

{{/* Two thirds of the limit, since a node can briefly exceed its budget by a quarter. */}}
{{- define "kvorum.memoryBudget" -}}
{{- $limit := .Values.resources.memory -}}
{{- $mebibytes := mul (regexFind "^[0-9]+" $limit) (ternary 1024 1 (hasSuffix "Gi" $limit)) -}}
{{- if lt $mebibytes 128 -}}
{{- fail (printf "resources.memory is %s, which is too little for a node: set at least 128Mi" $limit) -}}
{{- end -}}
{{ div (mul $mebibytes 2) 3 }}MiB
{{- end -}}

{{/* A Service for clients. Takes root, suffix, port, portName and values. */}}
{{- define "kvorum.service" -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "kvorum.name" .root }}{{ .suffix }}
  labels:
    {{- include "kvorum.labels" .root | nindent 4 }}
  {{- with .values.serviceAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .values.serviceType }}
  selector:
    {{- include "kvorum.labels" .root | nindent 4 }}
  ports:
    - name: {{ .portName }}
      port: {{ .port }}
      targetPort: {{ .portName }}
{{- end -}}
