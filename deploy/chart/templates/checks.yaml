{{- /* Refuses what the schema cannot see or explain. `lookup` finds nothing without a cluster, as in `helm template`. */}}
{{- $name := include "ferry.name" . }}
{{- $namespace := .Release.Namespace }}
{{- $members := "To add or remove nodes, see \"Change the members\" in docs/operate/kubernetes.md" }}

{{- if or (hasKey .Values "replicas") (hasKey .Values "replicaCount") }}
{{- fail (printf "this chart has no replicas or replicaCount, because a number of pods changes no members of the cluster. %s" $members) }}
{{- end }}

{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,43}[a-z0-9])?$" $name) }}
{{- fail (printf "the name %s must begin with a letter, and have at most 45 lowercase letters, digits and dashes; set fullnameOverride" $name) }}
{{- end }}

{{- range $setting, $_ := pick .Values.settings "cluster" "node" "members" "join" "data_dir" "http_listen" "peer_listen" "tls_certificate" "tls_key" }}
{{- fail (printf "settings.%s cannot be set, because it comes from `ferry setup` and the chart. %s" $setting $members) }}
{{- end }}

{{- $names := concat (list $name (printf "%s-backup" $name)) (keys .Values.push .Values.relay) }}
{{- if ne (len $names) (len (uniq $names)) }}
{{- fail (printf "the names in push and relay must differ from each other, from %s and from %s-backup" $name $name) }}
{{- end }}

{{- with lookup "v1" "Secret" $namespace (printf "%s-nodes" $name) }}
{{- $pods := 0 }}
{{- range $file, $text := .data }}
{{- if hasSuffix ".ferry.toml" $file }}
{{- if and $.Values.restore (regexMatch "(?m)^join *= *true" (b64dec $text)) }}
{{- fail "the members have changed since `ferry setup`, so a restore needs a new Secret; see \"Restore a backup\" in docs/operate/kubernetes-backups.md" }}
{{- end }}
{{- $pods = max $pods (add1 (trimSuffix ".ferry.toml" $file | splitList "-" | last | atoi)) }}
{{- end }}
{{- end }}
{{- if ne (int $pods) (int $.Values.podsInSecret) }}
{{- fail (printf "podsInSecret is %v, but the Secret %s-nodes has files for %d pods. %s" $.Values.podsInSecret $name $pods $members) }}
{{- end }}
{{- end }}

{{- if .Values.restore }}
{{- $isRunning := dig "spec" "replicas" 0 (lookup "apps/v1" "StatefulSet" $namespace $name) }}
{{- $hasData := false }}
{{- range untilStep 1 (int .Values.podsInSecret) 1 }}
{{- $hasData = or $hasData (lookup "v1" "PersistentVolumeClaim" $namespace (printf "data-%s-%d" $name .)) }}
{{- end }}
{{- if or $isRunning $hasData }}
{{- fail "a restore makes a new cluster, but the old one still has pods or volumes; see \"Restore a backup\" in docs/operate/kubernetes-backups.md" }}
{{- end }}
{{- end }}
