{{- /* One StatefulSet per zone: a node's certificate names its rack, and a pod template cannot pin ordinals to zones. */}}
{{- $labels := include "atoll.labels" (list . "node") }}
{{- $gatewayPorts := include "atoll.gatewayPorts" . | fromJson }}
{{- $gatewayTls := and $gatewayPorts (not .Values.gateway.allowPlaintext) }}
{{- range $rack := include "atoll.racks" . | fromJsonArray }}
{{- with $ }}
{{- $selector := set (fromYaml $labels) "atoll/rack" $rack.name }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $rack.statefulSet }}
  labels: {{- $labels | nindent 4 }}
  annotations:
    atoll/fixed-values: {{ include "atoll.fixedValues" . | quote }}
spec:
  serviceName: {{ .Release.Name }}-nodes
  replicas: {{ $rack.replicas }}
  # A new node is not ready until it has reached another one.
  podManagementPolicy: Parallel
  # RollingUpdate would restart all zones at once. The rollout hook replaces one pod at a time.
  updateStrategy:
    type: OnDelete
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- merge dict $selector .Values.podLabels | toYaml | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "atoll.pod" . | nindent 6 }}
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: {{ add 120 .Values.shutdownDelaySeconds }}
      {{- if or .Values.zones .Values.onePodPerHost }}
      affinity:
        {{- if .Values.zones }}
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions:
                  - key: {{ quote .Values.zoneLabel }}
                    operator: In
                    values: [{{ quote $rack.name }}]
        {{- end }}
        {{- if .Values.onePodPerHost }}
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- $labels | nindent 18 }}
        {{- end }}
      {{- end }}
      initContainers:
        - name: configure
          {{- include "atoll.container" . | nindent 10 }}
          command:
            - sh
            - -c
            - | {{- .Files.Get "scripts/configure.sh" | trim | nindent 14 }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: POD_IP
              valueFrom:
                fieldRef: {fieldPath: status.podIP}
            - name: RACK_SEEDS
              value: {{ quote $rack.seeds }}
            - name: CONFIG_TEMPLATE
              value: | {{- include "atoll.config" (dict "root" . "rack" $rack.name) | nindent 16 }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts: &mounts
            - {name: data, mountPath: /var/lib/atoll}
            - {name: config, mountPath: /etc/atoll/node}
            - {name: cluster, mountPath: /etc/atoll/cluster, readOnly: true}
            - {name: certs, mountPath: /etc/atoll/certs, readOnly: true}
            {{- if $gatewayTls }}
            - {name: gateway, mountPath: /etc/atoll/gateway, readOnly: true}
            {{- end }}
      containers:
        - name: atoll
          {{- include "atoll.container" . | nindent 10 }}
          args: [node, --config, /etc/atoll/node/atoll.toml, --log-format, json]
          env:
            # Read at each container start, so setting it restarts no pod.
            - name: ATOLL_CLUSTER_EXISTS
              valueFrom:
                configMapKeyRef: {name: {{ .Release.Name }}, key: cluster-exists, optional: true}
            {{- with .Values.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with .Values.envFrom }}
          envFrom: {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            - {name: quic, containerPort: 7400, protocol: UDP}
            - {name: admin, containerPort: 7401}
            {{- range $name, $port := $gatewayPorts }}
            - {name: {{ $name }}, containerPort: {{ $port }}}
            {{- end }}
          # Allows 30 minutes for recovery, or for waiting to be added to the cluster.
          startupProbe:
            httpGet: {path: /livez, port: admin}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 900
          livenessProbe:
            httpGet: {path: /livez, port: admin}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            exec:
              command:
                - sh
                - -c
                - | {{- .Files.Get "scripts/probe.sh" | trim | nindent 18 }}
                - probe
                - http://localhost:7401
            periodSeconds: 3
            timeoutSeconds: 3
          lifecycle:
            preStop:
              exec:
                command: [sleep, {{ quote .Values.shutdownDelaySeconds }}]
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts: *mounts
      volumes:
        - name: config
          emptyDir: {}
        - name: cluster
          configMap:
            name: {{ .Release.Name }}
        - name: certs
          secret:
            secretName: {{ .Values.certificates.nodeSecret | default (printf "%s-nodes" .Release.Name) }}
            defaultMode: 0440
        {{- if $gatewayTls }}
        - name: gateway
          secret:
            secretName: {{ .Values.gateway.tlsSecret | default (printf "%s-gateway" .Release.Name) }}
            defaultMode: 0440
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ quote .Values.storage.size }}
{{- end }}
{{- end }}
