{{- /* `helm upgrade --reuse-values` from an older chart has no `hooks`. */}}
{{- $hooks := .Values.hooks | default dict }}
{{- $env := dict
  "RELEASE" .Release.Name
  "NAMESPACE" .Release.Namespace
  "DATACENTER" .Values.datacenter
  "DOMAIN" (include "atoll.domain" .)
  "FIXED_VALUES" (include "atoll.fixedValues" .)
  "IGNORED_PROBLEMS" (prepend (.Values.rolloutIgnores | default list) "certificate-ended" | join ",")
  "PROGRESS_DEADLINE" ($hooks.progressDeadlineSeconds | default 1800 | int) }}
{{- /* Linux limits an environment variable to 128 KiB. */}}
{{- range $i, $nodes := include "atoll.nodes" . | fromJsonArray | chunk 128 }}
{{- $_ := set $env (ternary "NODES" (printf "NODES_%d" $i) (eq $i 0)) (toJson $nodes) }}
{{- end }}
{{- range $name, $events := dict "drain" "pre-upgrade,pre-rollback" "rollout" "post-install,post-upgrade,post-rollback" }}
{{- $script := print ($.Files.Get "scripts/state.sh") "\n" ($.Files.Get (printf "scripts/%s.sh" $name)) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $.Release.Name }}-{{ $name }}
  labels: {{- include "atoll.labels" (list $ "hook") | nindent 4 }}
  annotations:
    helm.sh/hook: {{ $events }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    # Argo CD's PreSync precedes the hooks' account and ConfigMap (wave -2). Its PostSync waits for
    # ready pods, but new pods become ready only once the rollout has added them.
    argocd.argoproj.io/hook: Sync
    argocd.argoproj.io/sync-wave: {{ ternary "-1" "0" (eq $name "drain") | quote }}
    argocd.argoproj.io/hook-delete-policy: BeforeHookCreation,HookSucceeded
spec:
  activeDeadlineSeconds: {{ $hooks.activeDeadlineSeconds | default 86400 | int }}
  backoffLimit: 4
  # Exit code 2 is a refusal or a lack of progress, which a retry cannot fix.
  podFailurePolicy:
    rules:
      - action: FailJob
        onExitCodes: {operator: In, values: [2]}
  template:
    metadata:
      labels: {{- include "atoll.labels" (list $ "hook") | nindent 8 }}
    spec:
      restartPolicy: Never
      serviceAccountName: {{ $.Release.Name }}-hooks
      {{- include "atoll.adminPod" (dict "root" $ "command" (list "bash" "-c" $script) "env" $env) | nindent 6 }}
{{- end }}
