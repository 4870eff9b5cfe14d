{{/*
`helm upgrade --reuse-values` renders these templates with the defaults of the installed chart. A value that a
released chart lacks can therefore be missing, and needs its default in the templates.
*/}}

{{/* The name of everything in a release. Longer suffixes still fit into the 63 characters of a label. */}}
{{- define "vaultaire.name" -}}
{{- $name := ternary .Release.Name (printf "%s-vaultaire" .Release.Name) (contains "vaultaire" .Release.Name) -}}
{{- $name | trunc 50 | trimSuffix "-" -}}
{{- end -}}

{{/* Labels that never change, since a StatefulSet selects its pods by them for ever. */}}
{{- define "vaultaire.selector" -}}
app.kubernetes.io/name: vaultaire
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{/* Combines a list of maps. The last map that has a key supplies its whole value. */}}
{{- define "vaultaire.overlay" -}}
{{- $result := dict -}}
{{- range . -}}
{{- range $key, $value := . }}{{ $_ := set $result $key $value }}{{ end -}}
{{- end -}}
{{- toYaml $result -}}
{{- end -}}

{{- define "vaultaire.labels" -}}
{{- $release := dict
  "app.kubernetes.io/version" .Chart.AppVersion
  "app.kubernetes.io/managed-by" .Release.Service
  "helm.sh/chart" (printf "%s-%s" .Chart.Name .Chart.Version)
-}}
{{- include "vaultaire.overlay" (list .Values.commonLabels $release (include "vaultaire.selector" . | fromYaml)) -}}
{{- end -}}

{{/* Takes a list of the root context and of further labels. */}}
{{- define "vaultaire.labelsWith" -}}
{{- include "vaultaire.overlay" (list (include "vaultaire.labels" (first .) | fromYaml) (last .)) -}}
{{- end -}}

{{/* Without the version of the chart, which would restart the nodes for nothing. */}}
{{- define "vaultaire.podLabels" -}}
{{- include "vaultaire.overlay" (list .Values.commonLabels .Values.podLabels (include "vaultaire.selector" . | fromYaml)) -}}
{{- end -}}

{{/* An overlay in which "" or null removes a field. Helm 3 drops a null in an upgrade with `--reuse-values`. */}}
{{- define "vaultaire.securityFields" -}}
{{- $fields := include "vaultaire.overlay" . | fromYaml -}}
{{- range $key, $value := $fields -}}
{{- if has (toJson $value) (list `""` "null") }}{{ $_ := unset $fields $key }}{{ end -}}
{{- end -}}
{{- toYaml $fields -}}
{{- end -}}

{{/* Without `fsGroupChangePolicy`, the kubelet would change the owner of every object at each start. */}}
{{- define "vaultaire.podSecurityContext" -}}
{{- $defaults := dict
  "runAsNonRoot" true
  "runAsUser" 65532
  "runAsGroup" 65532
  "fsGroup" 65532
  "fsGroupChangePolicy" "OnRootMismatch"
  "seccompProfile" (dict "type" "RuntimeDefault")
-}}
{{- include "vaultaire.securityFields" (list $defaults .Values.podSecurityContext) -}}
{{- end -}}

{{- define "vaultaire.securityContext" -}}
{{- $defaults := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) -}}
{{- include "vaultaire.securityFields" (list $defaults .Values.securityContext) -}}
{{- end -}}

{{- define "vaultaire.joinSecret" -}}
{{- .Values.joinSecret | default (printf "%s-join" (include "vaultaire.name" .)) -}}
{{- end -}}

{{/* `config.http.tls` applies to the whole HTTP port, including health checks and metrics. */}}
{{- define "vaultaire.httpScheme" -}}
{{- if dig "http" "tls" "" .Values.config -}}https{{- else -}}http{{- end -}}
{{- end -}}

{{- define "vaultaire.consolePort" -}}
{{- dig "service" "port" 9002 (.Values.console | default dict) -}}
{{- end -}}

{{/* The URL of the first host of an enabled Ingress that is not a wildcard, or nothing. */}}
{{- define "vaultaire.ingressUrl" -}}
{{- $host := "" -}}
{{- range ternary .hosts list (not (empty .enabled)) -}}
{{- if not (or $host (hasPrefix "*" .)) }}{{ $host = . }}{{ end -}}
{{- end -}}
{{- $scheme := "http" -}}
{{- range .tls -}}
{{- if or (not .hosts) (has $host .hosts) (has (regexReplaceAll "^[^.]+" $host "*") .hosts) }}{{ $scheme = "https" }}{{ end -}}
{{- end -}}
{{- if $host }}{{ $scheme }}://{{ $host }}{{ end -}}
{{- end -}}

{{- define "vaultaire.s3ServiceUrl" -}}
{{- if or .Values.tlsSecret (dig "s3" "tls" "" .Values.config) -}}https{{- else -}}http{{- end -}}
://{{ include "vaultaire.name" . }}.{{ .Release.Namespace }}.svc:{{ .Values.service.port }}
{{- end -}}

{{/* Without public URLs, a node would name its own pod in share links and console links. */}}
{{- define "vaultaire.s3Url" -}}
{{- coalesce
  (dig "s3" "public_url" "" .Values.config)
  (include "vaultaire.ingressUrl" (.Values.ingress | default dict))
  (include "vaultaire.s3ServiceUrl" .)
-}}
{{- end -}}

{{- define "vaultaire.consoleUrl" -}}
{{- coalesce
  (dig "http" "public_url" "" .Values.config)
  (include "vaultaire.ingressUrl" (dig "ingress" dict (.Values.console | default dict)))
  (include "vaultaire.forwardedConsoleUrl" .)
-}}
{{- end -}}

{{/* The console's address through `kubectl port-forward`. */}}
{{- define "vaultaire.forwardedConsoleUrl" -}}
{{ include "vaultaire.httpScheme" . }}://localhost:9002
{{- end -}}

{{/*
The object volumes of a node, as JSON: a list of `name` and `disk`, which is the key in `disks`. The first volume
of a disk has no number, so that it keeps its claim when `count` is raised. With `--reuse-values`, a removed disk is null.
*/}}
{{- define "vaultaire.volumes" -}}
{{- $volumes := list -}}
{{- range $disk, $claim := .Values.disks -}}
{{- range until (ternary 0 (int (dig "count" 1 ($claim | default dict))) (empty $claim)) -}}
{{- $name := ternary $disk (printf "%s-%d" $disk (add1 .)) (eq . 0) -}}
{{- if and (ne $name $disk) (get $.Values.disks $name) -}}
{{- fail (printf "disks.%s.count needs the volume name %s, which disks.%s has too: rename one of the disks" $disk $name $name) -}}
{{- end -}}
{{- $volumes = append $volumes (dict "name" $name "disk" $disk) -}}
{{- end -}}
{{- end -}}
{{- toJson $volumes -}}
{{- end -}}

{{/*
A table as lines such as `s3.addr = "0.0.0.0:9000"`. Helm's own toToml writes whole numbers as floats, which
the program refuses. Strings, numbers and lists of them are written alike in JSON and TOML.
*/}}
{{- define "vaultaire.toml" -}}
{{- range $key, $value := .table -}}
{{- $path := append $.path (ternary $key (toJson $key) (regexMatch "^[A-Za-z0-9_-]+$" $key)) -}}
{{- if kindIs "map" $value -}}
{{- include "vaultaire.toml" (dict "path" $path "table" $value) -}}
{{- else if not (kindIs "invalid" $value) -}}
{{ join "." $path }} = {{ toJson $value }}
{{ end -}}
{{- end -}}
{{- end -}}

{{/* The configuration of every node. Paths are relative to the file. What differs is in the environment. */}}
{{- define "vaultaire.config" -}}
{{- $name := include "vaultaire.name" . -}}
{{- $config := dict
  "data_dir" "/var/lib/vaultaire/node"
  "s3" (dict "addr" "0.0.0.0:9000" "public_url" (include "vaultaire.s3Url" .))
  "http" (dict "addr" "0.0.0.0:9002" "public_url" (include "vaultaire.consoleUrl" .))
  "peer" (dict
    "addr" "0.0.0.0:9003"
    "join" (printf "%s-join.%s.svc:9003" $name .Release.Namespace)
    "join_token_file" "join/token")
  "backends" dict
-}}
{{- $paths := dict -}}
{{- range include "vaultaire.volumes" . | fromJsonArray -}}
{{- $_ := set $paths .disk (append (dig .disk list $paths) (printf "/disks/%s/objects" .name)) -}}
{{- end -}}
{{- range $disk, $list := $paths -}}
{{- $location := ternary (dict "path" (first $list)) (dict "paths" $list) (eq (len $list) 1) -}}
{{- $_ := set $config.backends $disk (set $location "kind" "disk") -}}
{{- end -}}
{{- with .Values.first -}}
{{- if ne (empty .accessKey) (empty .existingSecret) -}}
{{- fail "first.accessKey and first.existingSecret belong together: give both, or none and run `vaultaire access-key create`" -}}
{{- end -}}
{{- if .accessKey -}}
{{- $_ := set $config "first" (dict "access_key" .accessKey "secret_key_file" "first/secret-key") -}}
{{- end -}}
{{- end -}}
{{- if .Values.tlsSecret -}}
{{- $_ := set $config.s3 "tls" (dict "cert_file" "tls/tls.crt" "key_file" "tls/tls.key") -}}
{{- end -}}
{{- $config = mergeOverwrite $config (deepCopy .Values.config) -}}
{{- $accessKey := dig "first" "access_key" "" $config -}}
{{- if has (lower $accessKey) (list "accesskey" "admin" "akiaiosfodnn7example" "minio" "minioadmin" "root" "rustfsadmin" "test" "vaultaire") -}}
{{- fail (printf "first.accessKey is %s, which is in every list of default credentials: choose another, such as the output of `openssl rand -hex 10`" $accessKey) -}}
{{- end -}}
{{- if and (gt (len $config.backends) 1) (not $config.write_to) -}}
{{- fail (printf "config.write_to is missing: say which of the backends %s take new objects, the preferred one first" (keys $config.backends | sortAlpha | join ", ")) -}}
{{- end -}}
{{- include "vaultaire.toml" (dict "path" list "table" $config) -}}
{{- end -}}

{{/* A volume for each node: a list of its name and of the values `size` and `storageClass`. */}}
{{- define "vaultaire.claim" -}}
- metadata:
    name: {{ first . }}
  spec:
    accessModes: [ReadWriteOnce]
    {{- with (last .).storageClass }}
    storageClassName: {{ . }}
    {{- end }}
    resources:
      requests:
        storage: {{ (last .).size }}
{{- end -}}
