{{- $ports := include "atoll.gatewayPorts" . | fromJson }}
{{- if and $ports.memcached .Values.memcached.allowFrom }}
{{- $labels := include "atoll.labels" (list . "node") }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}-memcached
  labels: {{- $labels | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- $labels | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from: {{ toJson .Values.memcached.allowFrom }}
      ports:
        - {port: {{ $ports.memcached }}}
    {{- if eq .Values.memcached.otherPorts "open" }}
    # A policy closes every port that no policy lists.
    - ports:
        - {port: 7400, protocol: UDP}
        - {port: 7401}
        {{- range omit $ports "memcached" }}
        - {port: {{ . }}}
        {{- end }}
    {{- end }}
{{- end }}
