{{- if .Values.admin.enabled }}
{{- $labels := include "atoll.labels" (list . "admin") }}
# The command line uses UDP, which `kubectl port-forward` does not carry.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-admin
  labels: {{- $labels | nindent 4 }}
spec:
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    metadata:
      labels: {{- $labels | nindent 8 }}
    spec:
      automountServiceAccountToken: false
      {{- include "atoll.adminPod" (dict "root" . "command" (list "sleep" "infinity")) | nindent 6 }}
{{- end }}
