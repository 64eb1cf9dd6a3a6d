{{/* The values that cannot be changed after installation, as JSON. */}}
{{- define "atoll.fixedValues" -}}
{{- $fixed := pick .Values "cluster" "datacenter" "zones" "partitions" "replicationFactor" "seeds" "clusterDomain" "storage" }}
{{- set $fixed "joinTopology" (ternary "unset" "set" (empty .Values.joinTopology)) | toJson }}
{{- end }}

{{/* The checks that values.schema.json cannot express. */}}
{{- define "atoll.validate" -}}
{{- $replicas := int .Values.replicas }}
{{- $seeds := int .Values.seeds }}
{{- if not .Values.joinTopology }}
{{- if lt $replicas $seeds }}
{{- fail (printf "replicas (%d) is below seeds (%d): raise replicas, or install a new cluster with fewer seeds" $replicas $seeds) }}
{{- end }}
{{- if lt $seeds (int .Values.replicationFactor) }}
{{- fail (printf "replicationFactor is above seeds (%d): lower it, or raise seeds and replicas" $seeds) }}
{{- end }}
{{- end }}
{{- if not (regexMatch "^10*$" (printf "%b" (int .Values.partitions))) }}
{{- fail "partitions must be a power of two, such as 1024" }}
{{- end }}
{{- if not (regexMatch "^[a-z][a-z0-9-]*$" .Release.Name) }}
{{- fail "the release name is part of DNS names: start it with a letter, and use only letters, digits and -" }}
{{- end }}
{{- range include "atoll.racks" . | fromJsonArray }}
{{- /* A node name may have 48 characters, including an ordinal such as -100. */}}
{{- if gt (len .statefulSet) 44 }}
{{- fail (printf "the StatefulSet name %s has more than 44 characters: use a shorter release name" .statefulSet) }}
{{- end }}
{{- end }}
{{- range keys (pick .Values.settings "node" "listen" "tls") }}
{{- fail (printf "settings.%s is managed by the chart: remove it" .) }}
{{- end }}
{{- range keys (pick (.Values.settings.gateway | default dict) "http" "certificate" "key" "allow_plaintext") }}
{{- fail (printf "settings.gateway.%s is managed by the chart: use the gateway values instead" .) }}
{{- end }}
{{- range keys (pick (.Values.settings.gateway | default dict) "redis" "redis_client" "memcached" "memcached_client" "memcached_database" "plaintext") }}
{{- fail (printf "settings.gateway.%s is managed by the chart: use the redis and memcached values instead" .) }}
{{- end }}
{{- $ports := include "atoll.gatewayPorts" . | fromJson }}
{{- $services := dict "nodes" "the headless Service" }}
{{- if (.Values.backup | default dict).enabled }}
{{- include "atoll.validateBackup" .Values.backup }}
{{- $_ := set $services "backup" "the Service for backup metrics" }}
{{- end }}
{{- range $gateway, $_ := $ports }}
{{- range $name, $_ := (get $.Values $gateway).services }}
{{- $path := printf "%s.services.%s" $gateway $name }}
{{- with get $services $name }}
{{- fail (printf "%s has the name of %s: choose another key" $path .) }}
{{- end }}
{{- $_ := set $services $name $path }}
{{- end }}
{{- end }}
{{- if $ports.memcached }}
{{- include "atoll.validateMemcached" . }}
{{- end }}
{{- if and .Values.gateway.allowPlaintext .Values.gateway.tlsSecret }}
{{- fail "gateway.allowPlaintext turns TLS off: unset it, or unset gateway.tlsSecret" }}
{{- end }}
{{- if (.Values.external | default dict).addresses }}
{{- include "atoll.validateAddresses" . }}
{{- end }}
{{- $installed := lookup "v1" "ConfigMap" .Release.Namespace .Release.Name }}
{{- $new := include "atoll.fixedValues" . | fromJson }}
{{- range $key, $old := dig "data" "fixed-values.json" "{}" $installed | fromJson }}
{{- if ne (toJson $old) (toJson (get $new $key)) }}
{{- $advice := "" }}
{{- if eq $key "storage" }}
{{- /* The claims outlive the release, and a new installation would reuse them with their old class. */}}
{{- $advice = ". If no volume was ever bound, run `helm uninstall`, delete the Pending claims of `kubectl get pvc`, and install again" }}
{{- end }}
{{- fail (printf "%s cannot be changed after installation: set it back to %s%s" $key (toJson $old) $advice) }}
{{- end }}
{{- end }}
{{- end }}

{{/* Other datacenters must reach every node. */}}
{{- define "atoll.validateAddresses" -}}
{{- $owners := dict }}
{{- range $node := include "atoll.nodes" . | fromJsonArray }}
{{- if eq .address .local }}
{{- fail (printf "external.addresses lacks %s: add it, or set external.domain" .name) }}
{{- end }}
{{- with get $owners .address }}
{{- fail (printf "%s and %s have the same external address: give each its own host or port" . $node.name) }}
{{- end }}
{{- $_ := set $owners .address .name }}
{{- end }}
{{- end }}

{{/* Only named networks may reach memcached without TLS or credentials. */}}
{{- define "atoll.validateMemcached" -}}
{{- $memcached := .Values.memcached }}
{{- if $memcached.allowFrom }}
{{- range $memcached.allowFrom }}
{{- if hasSuffix "/0" (dig "ipBlock" "cidr" "" .) }}
{{- fail "memcached.allowFrom admits every address: list the networks of your clients" }}
{{- end }}
{{- end }}
{{- /* No default is safe: policies add up, so `open` overrides the user's, and `closed` needs them. */}}
{{- if not $memcached.otherPorts }}
{{- fail "memcached.allowFrom adds a NetworkPolicy: set memcached.otherPorts to closed if your own policies cover the nodes, or else to open" }}
{{- end }}
{{- range $name, $service := $memcached.services }}
{{- $keepsSource := eq (get $service "externalTrafficPolicy") "Local" }}
{{- if and (or $service.externalIPs (has $service.type (list "NodePort" "LoadBalancer"))) (not $keepsSource) }}
{{- fail (printf "memcached.services.%s hides client addresses from memcached.allowFrom: set its externalTrafficPolicy to Local" $name) }}
{{- end }}
{{- if and (eq (get $service "type") "LoadBalancer") (not $service.loadBalancerSourceRanges) }}
{{- fail (printf "memcached.services.%s accepts every address: set its loadBalancerSourceRanges" $name) }}
{{- end }}
{{- end }}
{{- else if or $memcached.client $memcached.plaintext .Values.gateway.allowPlaintext }}
{{- fail "memcached without TLS or credentials needs memcached.allowFrom: list the networks or pods that may connect" }}
{{- end }}
{{- end }}

{{/* Takes the backup values. */}}
{{- define "atoll.validateBackup" -}}
{{- $s3 := .s3 | default dict }}
{{- if not .every }}
{{- fail "backup.every is missing: upgrade with --reset-then-reuse-values instead of --reuse-values" }}
{{- end }}
{{- if eq (empty $s3.url) (empty .existingClaim) }}
{{- fail "backups need exactly one repository: set either backup.s3.url or backup.existingClaim" }}
{{- end }}
{{- if and .existingClaim (compact (values $s3)) }}
{{- fail "backup.s3 does not apply to a volume: unset it, or replace backup.existingClaim with backup.s3.url" }}
{{- end }}
{{- if and .noEncryption .keySecret }}
{{- fail "backup.noEncryption turns encryption off: unset it, or unset backup.keySecret" }}
{{- end }}
{{- range .extraArgs }}
{{- with regexFind "^--(every|metrics|keep-[a-z]+|key-file|no-encryption|endpoint|location)" . }}
{{- fail (printf "%s is managed by the chart: remove it from backup.extraArgs, and use the backup values" .) }}
{{- end }}
{{- end }}
{{- end }}
