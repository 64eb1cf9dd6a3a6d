{{- $name := printf "%s-hooks" .Release.Name }}
{{- $labels := include "atoll.labels" (list . "hook") }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
  annotations:
    argocd.argoproj.io/sync-wave: "-2"
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
  annotations:
    argocd.argoproj.io/sync-wave: "-2"
rules:
  - apiGroups: [""]
    resources: [pods, persistentvolumeclaims]
    verbs: [list]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [{{ .Release.Name }}]
    verbs: [patch]
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [list]
  - apiGroups: [batch]
    resources: [jobs]
    resourceNames: [{{ .Release.Name }}-rollout]
    verbs: [delete]
  - apiGroups: [""]
    resources: [pods]
    verbs: [delete]
    resourceNames: &pods
      {{- range include "atoll.nodes" . | fromJsonArray }}
      - {{ .name }}
      {{- end }}
  - apiGroups: [""]
    resources: [pods/eviction]
    verbs: [create]
    resourceNames: *pods
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
  annotations:
    argocd.argoproj.io/sync-wave: "-2"
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ quote .Release.Namespace }}
