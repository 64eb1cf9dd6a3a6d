{{/* Labels and selectors. Takes the root context and a component. */}}
{{- define "atoll.labels" -}}
app.kubernetes.io/name: atoll
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* The fields that all pods share. */}}
{{- define "atoll.pod" -}}
enableServiceLinks: false
securityContext: {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- range $key, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{/* The fields that all containers share. */}}
{{- define "atoll.container" -}}
image: {{ .Values.image | quote }}
imagePullPolicy: {{ .Values.imagePullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{/* The name of the Secret with the admin certificate. */}}
{{- define "atoll.adminSecret" -}}
{{ .Values.certificates.adminSecret | default (printf "%s-admin" .Release.Name) }}
{{- end }}

{{/* The spec of a pod with the admin profile. Takes `root`, `command` and `env`. */}}
{{- define "atoll.adminPod" -}}
{{ include "atoll.pod" .root }}
# As process 1, these commands ignore SIGTERM. They are safe to kill.
terminationGracePeriodSeconds: 1
containers:
  - name: admin
    {{- include "atoll.container" .root | nindent 4 }}
    command: {{- toYaml .command | nindent 6 }}
    env:
      - name: ATOLL_PROFILE
        value: /etc/atoll/cluster/admin.toml
      {{- range $name, $value := .env }}
      - name: {{ $name }}
        value: {{ quote $value }}
      {{- end }}
    resources: {{- toYaml .root.Values.admin.resources | nindent 6 }}
    volumeMounts:
      - {name: cluster, mountPath: /etc/atoll/cluster, readOnly: true}
      - {name: certs, mountPath: /etc/atoll/certs, readOnly: true}
      - {name: tmp, mountPath: /tmp}
volumes:
  - name: cluster
    configMap:
      name: {{ .root.Release.Name }}
  - name: certs
    secret:
      secretName: {{ include "atoll.adminSecret" .root }}
      defaultMode: 0440
  - name: tmp
    emptyDir: {}
{{- end }}
