{{- include "atoll.validate" . }}
{{- $topology := .Values.joinTopology | default (include "atoll.topology" .) }}
{{- $seeds := list }}
{{- range regexFindAll `address\s*=\s*["'][^"']+` (regexReplaceAll "#.*" $topology "") -1 }}
{{- $seeds = append $seeds (regexFind `[^"']+$` .) }}
{{- else }}
{{- fail "joinTopology lists no node address: pass the topology file with --set-file joinTopology=FILE" }}
{{- end }}
{{- if .Values.joinTopology }}
{{- /* The hooks must also work while the original datacenter is down. */}}
{{- $seeds = append $seeds (printf "%s:7400" (include "atoll.domain" .)) }}
{{- end }}
{{- $forJoining := $topology }}
{{- range include "atoll.nodes" . | fromJsonArray }}
{{- $forJoining = replace (quote .local) (quote .address) $forJoining }}
{{- end }}
{{- /*
The rollout hook adds `cluster-exists` once the cluster has formed. If the hook owns the key, no manifest has it: a rollback or an
Argo CD sync then keeps it, and an upgrade can still repair a failed installation. Any other upgrade sets it at once.
*/}}
{{- $installed := lookup "v1" "ConfigMap" .Release.Namespace .Release.Name }}
{{- $isSetByHook := or .Release.IsInstall (dig "metadata" "annotations" "atoll/cluster-exists" "" $installed) }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "atoll.labels" (list . "node") | nindent 4 }}
  annotations:
    argocd.argoproj.io/sync-wave: "-2"
    {{- if $isSetByHook }}
    atoll/cluster-exists: set-by-hook
    {{- end }}
data:
  {{- if not $isSetByHook }}
  cluster-exists: "true"
  {{- end }}
  fixed-values.json: {{ include "atoll.fixedValues" . | quote }}
  topology.toml: | {{- trim $topology | nindent 4 }}
  join.toml: | {{- trim $forJoining | nindent 4 }}
  admin.toml: |
    cluster = {{ quote .Values.cluster }}
    seeds = {{ toJson $seeds }}
    deadline = "10s"
    ca = "/etc/atoll/certs/ca.crt"
    certificate = "/etc/atoll/certs/admin.crt"
    key = "/etc/atoll/certs/admin.key"
    admin_certificate = "/etc/atoll/certs/admin.crt"
    admin_key = "/etc/atoll/certs/admin.key"
