{{- $name := include "vaultaire.name" . -}}
{{- $volumes := include "vaultaire.volumes" . | fromJsonArray -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "vaultaire.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-nodes
  # After an outage, a node is not ready before more than half of them run.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "vaultaire.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "vaultaire.podLabels" . | nindent 8 }}
      annotations:
        # Restarts the nodes one after another when the configuration changes.
        checksum/config: {{ include "vaultaire.config" . | sha256sum }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ . }}
      {{- end }}
      automountServiceAccountToken: false
      # Variables that Kubernetes makes of the names of services begin with VAULTAIRE_, as the program's own do.
      enableServiceLinks: false
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ .Values.zoneSpread }}
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {{- include "vaultaire.selector" . | nindent 14 }}
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          # Otherwise a machine that takes no pods would count as one that has none yet.
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels: {{- include "vaultaire.selector" . | nindent 14 }}
      # The wait before SIGTERM, and the time that requests under way may take after it.
      terminationGracePeriodSeconds: 90
      securityContext: {{- include "vaultaire.podSecurityContext" . | nindent 8 }}
      containers:
        - name: vaultaire
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [server, --config, /etc/vaultaire/vaultaire.toml{{ if .Values.maintenance }}, --maintenance{{ end }}]
          env:
            - name: VAULTAIRE_NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            # Kubernetes sets this label from 1.35 on. Before, it is empty, and copies are spread over nodes only.
            - name: VAULTAIRE_ZONE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            - name: VAULTAIRE_PEER_ADVERTISE
              value: $(VAULTAIRE_NODE_NAME).{{ $name }}-nodes.{{ .Release.Namespace }}.svc:9003
            # For commands in the container, which find the node by it.
            - name: VAULTAIRE_DATA_DIR
              value: /var/lib/vaultaire/node
            # The image would keep temporary files in the volume of the data.
            - name: TMPDIR
              value: /tmp
            {{- $resources := .Values.resources | default dict }}
            {{- $hasMemory := or (hasKey (.Values.config | default dict) "memory") (get ($resources.limits | default dict) "memory") }}
            {{- range .Values.env }}{{ $hasMemory = or $hasMemory (eq .name "VAULTAIRE_MEMORY") }}{{ end }}
            {{- if and (get ($resources.requests | default dict) "memory") (not $hasMemory) }}
            # Without a limit, the node would size its caches from the memory of the whole machine.
            - name: VAULTAIRE_MEMORY
              valueFrom:
                resourceFieldRef:
                  resource: requests.memory
            {{- end }}
            {{- with .Values.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - name: s3
              containerPort: 9000
            - name: http
              containerPort: 9002
            - name: peer
              containerPort: 9003
          # Recovering a long journal, or joining, may keep the node from answering for a while.
          startupProbe:
            httpGet:
              path: /livez
              port: http
              scheme: {{ include "vaultaire.httpScheme" . | upper }}
            periodSeconds: 5
            failureThreshold: 120
          livenessProbe:
            httpGet:
              path: /livez
              port: http
              scheme: {{ include "vaultaire.httpScheme" . | upper }}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
              scheme: {{ include "vaultaire.httpScheme" . | upper }}
            periodSeconds: 3
            timeoutSeconds: 3
            failureThreshold: 2
          lifecycle:
            preStop:
              # Until everybody knows that this pod is ending, requests still arrive and are served.
              sleep:
                seconds: 10
          securityContext: {{- include "vaultaire.securityContext" . | nindent 12 }}
          {{- with .Values.resources }}
          resources: {{- toYaml . | nindent 12 }}
          {{- end }}
          volumeMounts:
            - name: config
              mountPath: /etc/vaultaire
              readOnly: true
            - name: data
              mountPath: /var/lib/vaultaire
            {{- range $volumes }}
            - name: disk-{{ .name }}
              mountPath: /disks/{{ .name }}
            {{- end }}
            - name: temporary
              mountPath: /tmp
      volumes:
        - name: config
          projected:
            defaultMode: 0440
            sources:
              - configMap:
                  name: {{ $name }}
              # It may appear later: nodes wait for it.
              - secret:
                  name: {{ include "vaultaire.joinSecret" . }}
                  optional: true
                  items:
                    - key: token
                      path: join/token
              {{- with .Values.first.existingSecret }}
              - secret:
                  name: {{ . }}
                  items:
                    - key: secret-key
                      path: first/secret-key
              {{- end }}
              {{- with .Values.tlsSecret }}
              - secret:
                  name: {{ . }}
                  items:
                    - key: tls.crt
                      path: tls/tls.crt
                    - key: tls.key
                      path: tls/tls.key
              {{- end }}
              {{- range .Values.secrets }}
              - secret:
                  name: {{ .name }}
                  items:
                    - key: {{ .key }}
                      path: {{ .name }}/{{ .key }}
              {{- end }}
        # What does not fit into memory while the node learns from the access log.
        - name: temporary
          emptyDir: {}
  # Kubernetes refuses any change to these, so they have no labels.
  volumeClaimTemplates:
    {{- include "vaultaire.claim" (list "data" .Values.data) | nindent 4 }}
    {{- range $volumes }}
    {{- include "vaultaire.claim" (list (printf "disk-%s" .name) (get $.Values.disks .disk)) | nindent 4 }}
    {{- end }}
