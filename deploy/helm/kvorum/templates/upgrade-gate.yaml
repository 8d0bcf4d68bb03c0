{{- if (.Values.upgradeGate).enabled }}
{{- $name := include "kvorum.name" . }}
{{- /* By volume: the Secret, the only entry that the job gets, and the variable with its path. */}}
{{- $files := dict }}
{{- if and .Values.secrets.tls .Values.upgradeGate.tlsCaEntry }}
{{- $_ := set $files "tls" (list .Values.secrets.tls .Values.upgradeGate.tlsCaEntry "KVORUM_TLS_CA") }}
{{- end }}
{{- if and .Values.secrets.tls .Values.secrets.clusterKey }}
{{- $_ := set $files "key" (list .Values.secrets.clusterKey "cluster.key" "CLUSTER_KEY") }}
{{- end }}
{{- $checks := dict
  "initContainers" (list "health" (printf "--wait=%s" (.Values.upgradeGate.wait | default "2m")))
  "containers" (list "node" "ok-to-stop" (printf "%s-0" $name)) -}}
# Kubernetes replaces a pod even while another is down, so the upgrade starts only if this passes.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name | trunc 45 | trimSuffix "-" }}-upgrade-gate
  labels:
    {{- include "kvorum.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template:
    metadata:
      # Not the nodes' labels, which the Services and the disruption budget select.
      labels:
        app.kubernetes.io/name: kvorum-upgrade-gate
        app.kubernetes.io/instance: {{ .Release.Name | quote }}
    spec:
      restartPolicy: Never
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile:
          type: RuntimeDefault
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
      {{- range $kind, $args := $checks }}
      {{ $kind }}:
        - name: {{ first $args }}
          image: {{ printf "%s:%s" $.Values.image.repository ($.Values.image.tag | default $.Chart.AppVersion) | quote }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          command: [/usr/bin/kvctl]
          args:
            {{- range $args }}
            - {{ quote . }}
            {{- end }}
            - --endpoint={{ $name }}.$(POD_NAMESPACE).svc.{{ $.Values.clusterDomain }}:7400
            {{- if $files.key }}
            - --cluster-key-file=$(CLUSTER_KEY)
            {{- end }}
            {{- if and $.Values.secrets.tls (not $files.tls) }}
            - --tls
            {{- end }}
          env:
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            {{- range $volume, $file := $files }}
            - name: {{ last $file }}
              value: /etc/kvorum/{{ $volume }}/{{ index $file 1 }}
            {{- end }}
          resources:
            requests:
              cpu: 100m
              memory: 128Mi
            limits:
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            {{- range $volume, $file := $files }}
            - name: {{ $volume }}
              mountPath: /etc/kvorum/{{ $volume }}
              readOnly: true
            {{- end }}
      {{- end }}
      volumes:
        {{- range $volume, $file := $files }}
        - name: {{ $volume }}
          secret:
            secretName: {{ first $file | quote }}
            defaultMode: 288 # 0440
            items:
              - key: {{ index $file 1 | quote }}
                path: {{ index $file 1 | quote }}
        {{- end }}
{{- end }}
