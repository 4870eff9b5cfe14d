{{- $name := include "vaultaire.name" . -}}
{{- $s3 := dict "key" "ingress" "service" $name "port" "s3" "values" (.Values.ingress | default dict) -}}
{{- $console := dict
  "key" "console.ingress" "service" (printf "%s-console" $name) "port" "console"
  "values" (dig "ingress" dict (.Values.console | default dict))
-}}
{{- $hosts := list -}}
{{- range $ingress := list $s3 $console }}
{{- if .values.enabled }}
{{- if not .values.hosts }}
{{- fail (printf "%s.hosts is empty: give at least one host name" .key) }}
{{- end }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ .service }}
  labels: {{- include "vaultaire.labels" $ | nindent 4 }}
  {{- with .values.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with .values.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  {{- with .values.tls }}
  tls: {{- toYaml . | nindent 4 }}
  {{- end }}
  rules:
    {{- range .values.hosts }}
    {{- if has . $hosts }}
    {{- fail (printf "%s.hosts has %s, which ingress.hosts has too: S3 and the console need different host names" $ingress.key .) }}
    {{- end }}
    {{- $hosts = append $hosts . }}
    - host: {{ quote . }}
      http:
        paths:
          # Neither S3 nor the console works below a sub-path.
          - path: /
            pathType: Prefix
            backend:
              service:
                name: {{ $ingress.service }}
                port:
                  name: {{ $ingress.port }}
    {{- end }}
{{- end }}
{{- end }}
