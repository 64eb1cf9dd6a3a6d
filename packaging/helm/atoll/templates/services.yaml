{{- $labels := include "atoll.labels" (list . "node") }}
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  labels: {{- $labels | nindent 4 }}
spec:
  clusterIP: None
  # Nodes must resolve each other to become ready.
  publishNotReadyAddresses: true
  selector: {{- $labels | nindent 4 }}
  ports:
    - {name: quic, port: 7400, protocol: UDP}
    - {name: admin, port: 7401}
{{- $http := ternary "http" "https" .Values.gateway.allowPlaintext }}
{{- range $gateway, $port := include "atoll.gatewayPorts" . | fromJson }}
{{- range $name, $service := (get $.Values $gateway).services }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $.Release.Name }}-{{ $name }}
  labels: {{- include "atoll.labels" (list $ $gateway) | nindent 4 }}
  {{- with $service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with omit $service "annotations" "port" }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  selector: {{- $labels | nindent 4 }}
  ports:
    - name: {{ ternary $http (print "tcp-" $gateway) (eq $gateway "gateway") }}
      port: {{ $service.port | default $port }}
      targetPort: {{ $gateway }}
{{- end }}
{{- end }}
