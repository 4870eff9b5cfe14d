{{- $name := include "vaultaire.name" . -}}
{{- $console := dig "service" dict (.Values.console | default dict) -}}
# S3, for clients.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "vaultaire.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "vaultaire.selector" . | nindent 4 }}
  ports:
    - name: s3
      port: {{ .Values.service.port }}
      targetPort: s3
---
# The console. Any node accepts any session.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-console
  labels: {{- include "vaultaire.labelsWith" (list . (dict "app.kubernetes.io/component" "console")) | nindent 4 }}
  {{- with $console.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $console.type | default "ClusterIP" }}
  selector: {{- include "vaultaire.selector" . | nindent 4 }}
  ports:
    - name: console
      port: {{ include "vaultaire.consolePort" . }}
      targetPort: http
---
# Gives each node a name of its own, also while it is not ready: without the others it would never be.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels: {{- include "vaultaire.labelsWith" (list . (dict "app.kubernetes.io/component" "nodes")) | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "vaultaire.selector" . | nindent 4 }}
  ports:
    - name: http
      port: 9002
      targetPort: http
    - name: peer
      port: 9003
      targetPort: peer
---
# Leads a new node to one that is ready, and so can let it in.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-join
  labels: {{- include "vaultaire.labels" . | nindent 4 }}
spec:
  selector: {{- include "vaultaire.selector" . | nindent 4 }}
  ports:
    - name: peer
      port: 9003
      targetPort: peer
