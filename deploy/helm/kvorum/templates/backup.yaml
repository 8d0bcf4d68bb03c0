{{- if (.Values.backup).enabled }}
{{- $backup := .Values.backup }}
{{- if not (or $backup.location $backup.credentialsSecret) }}
{{- fail "backups need a location: set backup.location, or name a backup.credentialsSecret that has KVORUM_BACKUP_LOCATION" }}
{{- end }}
{{- if ne (hasPrefix "/" $backup.location) (not (empty $backup.claim)) }}
{{- fail "a directory needs a volume: set both backup.claim and backup.location=/backups, or use a bucket and no claim" }}
{{- end }}
{{- $ca := and .Values.secrets.tls $backup.tlsCaEntry }}
{{- /* By volume: the Secret, and the only entry that the job gets. */}}
{{- $files := dict }}
{{- if $ca }}{{ $_ := set $files "tls" (list .Values.secrets.tls $ca) }}{{ end }}
{{- with $backup.keySecret }}{{ $_ := set $files "backup-key" (list . "backup.key") }}{{ end }}
{{- with $backup.s3CaSecret }}{{ $_ := set $files "s3-ca" (list . "ca.crt") }}{{ end -}}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "kvorum.name" . | trunc 45 | trimSuffix "-" }}-backup
  labels:
    {{- include "kvorum.labels" . | nindent 4 }}
spec:
  schedule: {{ quote $backup.schedule }}
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 3600
  jobTemplate:
    spec:
      # A retry resumes the backup.
      backoffLimit: 3
      # A job whose pod never starts would block all later ones.
      {{- /* With --reuse-values, a release of an older chart lacks the value. */}}
      activeDeadlineSeconds: {{ $backup.activeDeadlineSeconds | default 86400 | int }}
      template:
        metadata:
          # Not the nodes' labels, which the Services and the disruption budget select.
          labels:
            app.kubernetes.io/name: kvorum-backup
            app.kubernetes.io/instance: {{ .Release.Name | quote }}
        spec:
          restartPolicy: Never
          enableServiceLinks: false
          automountServiceAccountToken: false
          {{- with $backup.serviceAccount }}
          serviceAccountName: {{ quote . }}
          {{- end }}
          terminationGracePeriodSeconds: 60
          securityContext:
            runAsNonRoot: true
            runAsUser: 10001
            runAsGroup: 10001
            fsGroup: 10001
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile:
              type: RuntimeDefault
          {{- with .Values.nodeSelector }}
          nodeSelector:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with .Values.tolerations }}
          tolerations:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with .Values.image.pullSecrets }}
          imagePullSecrets:
            {{- range . }}
            - name: {{ quote . }}
            {{- end }}
          {{- end }}
          # The image has no shell. As an init container, `create` must succeed before `prune` runs.
          initContainers:
            {{- include "kvorum.backupContainer" (dict "root" . "action" "create" "files" $files) | nindent 12 }}
          containers:
            {{- include "kvorum.backupContainer" (dict "root" . "action" "prune" "files" $files) | nindent 12 }}
          volumes:
            {{- range $volume, $file := $files }}
            - name: {{ $volume }}
              secret:
                secretName: {{ first $file | quote }}
                defaultMode: 288 # 0440
                items:
                  - key: {{ last $file | quote }}
                    path: {{ last $file | quote }}
            {{- end }}
            {{- with $backup.claim }}
            - name: backups
              persistentVolumeClaim:
                claimName: {{ quote . }}
            {{- end }}
            # For the writes to a journal during its scan.
            - name: tmp
              emptyDir: {}
{{- end }}
