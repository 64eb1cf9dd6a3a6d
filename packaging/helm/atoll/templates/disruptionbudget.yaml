apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "atoll.labels" (list . "node") | nindent 4 }}
spec:
  # Not maxUnavailable: it counts only the StatefulSets that currently have a pod.
  minAvailable: {{ sub .Values.replicas 1 }}
  selector:
    matchLabels: {{- include "atoll.labels" (list . "node") | nindent 6 }}
