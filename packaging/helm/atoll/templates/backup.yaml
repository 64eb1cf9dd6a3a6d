{{- /* With --reuse-values, a release of an older chart lacks these values. */}}
{{- $backup := .Values.backup | default dict }}
{{- if $backup.enabled }}
{{- $labels := include "atoll.labels" (list . "backup") }}
{{- $s3 := $backup.s3 | default dict }}
{{- $env := dict
  "ATOLL_PROFILE" "/etc/atoll/cluster/admin.toml"
  "ATOLL_BACKUP_REPOSITORY" ($s3.url | default "/var/lib/atoll-backup/repository")
  "ATOLL_BACKUP_LOCATION" $backup.location
  "ATOLL_BACKUP_KEY_FILE" (and (not $backup.noEncryption) "/etc/atoll/backup/backup.key")
  "AWS_REGION" $s3.region
  "AWS_ENDPOINT_URL" $s3.endpoint
  "AWS_CA_BUNDLE" (and $s3.caSecret "/etc/atoll/s3/ca.crt") }}
{{- $secrets := dict "certs" (include "atoll.adminSecret" .) }}
{{- if not $backup.noEncryption }}
{{- $_ := set $secrets "backup" ($backup.keySecret | default (printf "%s-backup" .Release.Name)) }}
{{- end }}
{{- with $s3.caSecret }}
{{- $_ := set $secrets "s3" . }}
{{- end }}
# Not a CronJob: the backup alerts need a process that Prometheus can scrape between backups.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-backup
  labels: {{- $labels | nindent 4 }}
spec:
  replicas: 1
  # The old pod must release the volume first.
  strategy:
    type: Recreate
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (fromYaml $labels) ($backup.podLabels | default dict) | toYaml | nindent 8 }}
      {{- with $backup.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "atoll.pod" . | nindent 6 }}
      automountServiceAccountToken: false
      {{- with $backup.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      # On SIGTERM, a backup saves a checkpoint and releases its lock.
      terminationGracePeriodSeconds: {{ if $backup.suspend }}1{{ else }}120{{ end }}
      containers:
        - name: backup
          {{- include "atoll.container" . | nindent 10 }}
          {{- if $backup.suspend }}
          command: [sleep, infinity]
          {{- else }}
          command: {{ list "sh" "-c" (.Files.Get "scripts/backup.sh") "backup" | toJson }}
          args:
            - {{ print "--every=" $backup.every | quote }}
            {{- range $rule, $count := $backup.keep }}
            {{- if $count }}
            - --keep-{{ $rule }}={{ int $count }}
            {{- end }}
            {{- end }}
            {{- if $backup.noEncryption }}
            - --no-encryption
            {{- end }}
            {{- range $backup.extraArgs }}
            - {{ quote . }}
            {{- end }}
          {{- end }}
          env:
            - name: POD_IP
              valueFrom:
                fieldRef: {fieldPath: status.podIP}
            {{- range $name, $value := $env }}
            {{- if $value }}
            - {name: {{ $name }}, value: {{ quote $value }}}
            {{- end }}
            {{- end }}
            {{- range $backup.env }}
            - {{ toJson . }}
            {{- end }}
          {{- with $s3.credentialsSecret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          ports:
            - {name: metrics, containerPort: 7490}
          resources: {{- toYaml $backup.resources | nindent 12 }}
          volumeMounts:
            - {name: cluster, mountPath: /etc/atoll/cluster, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            {{- range $name, $_ := $secrets }}
            - {name: {{ $name }}, mountPath: /etc/atoll/{{ $name }}, readOnly: true}
            {{- end }}
            {{- if $backup.existingClaim }}
            - {name: repository, mountPath: /var/lib/atoll-backup}
            {{- end }}
      volumes:
        - name: cluster
          configMap:
            name: {{ .Release.Name }}
        - name: tmp
          emptyDir: {}
        {{- range $name, $secret := $secrets }}
        - name: {{ $name }}
          secret:
            secretName: {{ quote $secret }}
            defaultMode: 0440
        {{- end }}
        {{- with $backup.existingClaim }}
        - name: repository
          persistentVolumeClaim:
            claimName: {{ quote . }}
        {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-backup
  labels: {{- $labels | nindent 4 }}
spec:
  selector: {{- $labels | nindent 4 }}
  ports:
    - {name: metrics, port: 7490}
{{- end }}
