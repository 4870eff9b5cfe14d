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

{{- define "vaultaire.labels" -}}
{{ include "vaultaire.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end -}}

{{- define "vaultaire.joinSecret" -}}
{{- .Values.joinSecret | default (printf "%s-join" (include "vaultaire.name" .)) -}}
{{- end -}}

{{/* `config.http.tls` applies to the whole HTTP port, including health checks and metrics. */}}
{{- define "vaultaire.httpScheme" -}}
{{- if dig "http" "tls" "" .Values.config -}}https{{- else -}}http{{- end -}}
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
  "s3" (dict "addr" "0.0.0.0:9000")
  "http" (dict "addr" "0.0.0.0:9002")
  "peer" (dict
    "addr" "0.0.0.0:9003"
    "join" (printf "%s-join.%s.svc:9003" $name .Release.Namespace)
    "join_token_file" "join/token")
  "backends" dict
-}}
{{- range $disk, $_ := .Values.disks -}}
{{- $_ := set $config.backends $disk (dict "kind" "disk" "path" (printf "/disks/%s/objects" $disk)) -}}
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
