{{- if .Values.monitoring.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "vaultaire.name" . }}
  labels: {{- include "vaultaire.labelsWith" (list . .Values.monitoring.labels) | nindent 4 }}
spec:
  # The alerts ask for the job `vaultaire`, whatever the release is called.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- include "vaultaire.selector" . | nindent 6 }}
      app.kubernetes.io/component: nodes
  endpoints:
    - port: http
      scheme: {{ include "vaultaire.httpScheme" . }}
      {{- with .Values.monitoring.tlsConfig }}
      tlsConfig: {{- toYaml . | nindent 8 }}
      {{- end }}
      relabelings:
        # The address of a pod changes with each start, and says nothing to people.
        - sourceLabels: [__meta_kubernetes_pod_name]
          targetLabel: instance
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "vaultaire.name" . }}
  labels: {{- include "vaultaire.labelsWith" (list . .Values.monitoring.labels) | nindent 4 }}
spec: {{- .Files.Get "alerts.yml" | trim | nindent 2 }}
{{- end }}
