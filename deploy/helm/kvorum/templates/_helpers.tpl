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

{{/* A Service for clients. Takes root, suffix, ports (numbers by name) and values. */}}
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
  type: {{ .values.serviceType | default "ClusterIP" }}
  selector:
    {{- include "kvorum.labels" .root | nindent 4 }}
  ports:
    {{- range $name, $port := .ports }}
    - name: {{ $name }}
      port: {{ $port }}
      targetPort: {{ $name }}
    {{- end }}
{{- end -}}

{{/* A container that runs `kvctl backup ACTION`. Takes root, action and files. */}}
{{- define "kvorum.backupContainer" -}}
{{- $values := .root.Values -}}
{{- $backup := $values.backup -}}
- name: {{ .action }}
  image: {{ printf "%s:%s" $values.image.repository ($values.image.tag | default .root.Chart.AppVersion) | quote }}
  imagePullPolicy: {{ $values.image.pullPolicy }}
  command: [/usr/bin/kvctl]
  args:
    - backup
    - {{ .action }}
    {{- if eq .action "prune" }}
    - --keep-within={{ $backup.keepWithin }}
    {{- with $backup.keepDaily }}
    - --keep-daily={{ int . }}
    {{- end }}
    {{- if $backup.allowShortRetention }}
    - --yes
    {{- end }}
    {{- else }}
    - --endpoint={{ include "kvorum.name" .root }}.$(POD_NAMESPACE).svc.{{ $values.clusterDomain }}:7400
    {{- if and $values.secrets.tls (not .files.tls) }}
    - --tls
    {{- end }}
    {{- end }}
  {{- with $backup.credentialsSecret }}
  envFrom:
    - secretRef:
        name: {{ quote . }}
  {{- end }}
  env:
    - name: POD_NAMESPACE
      valueFrom:
        fieldRef:
          fieldPath: metadata.namespace
    {{- with $backup.location }}
    - name: KVORUM_BACKUP_LOCATION
      value: {{ quote . }}
    {{- end }}
    {{- $variables := dict "tls" "KVORUM_TLS_CA" "backup-key" "KVORUM_BACKUP_KEY_FILE" "s3-ca" "KVORUM_BACKUP_S3_CA" }}
    {{- range $volume, $file := .files }}
    - name: {{ get $variables $volume }}
      value: /etc/kvorum/{{ $volume }}/{{ last $file }}
    {{- end }}
    {{- range $name, $value := $backup.env }}
    - name: {{ $name }}
      value: {{ quote $value }}
    {{- end }}
  resources:
    requests:
      cpu: {{ quote $backup.resources.cpu }}
      memory: {{ $backup.resources.memory }}
    limits:
      memory: {{ $backup.resources.memory }}
  securityContext:
    allowPrivilegeEscalation: false
    readOnlyRootFilesystem: true
    capabilities:
      drop: [ALL]
  volumeMounts:
    {{- range $volume, $file := .files }}
    - name: {{ $volume }}
      mountPath: /etc/kvorum/{{ $volume }}
      readOnly: true
    {{- end }}
    {{- if $backup.claim }}
    - name: backups
      mountPath: /backups
    {{- end }}
    - name: tmp
      mountPath: /tmp
{{- end -}}
