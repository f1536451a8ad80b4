{{- $services := include "tidelog.restServices" . | fromYamlArray -}}
{{- $scheme := ternary "HTTP" "HTTPS" (empty .Values.tls.secretName) -}}
{{- $store := .Values.tieredStorage | default dict -}}
{{- $hasStoreFile := and $store.secretName (ne $store.provider "azure") -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote .Release.Name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "tidelog.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.brokers }}
  ordinals: { start: 1 }
  # No broker of a new cluster is ready until all have started. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  serviceName: {{ .Release.Name }}-brokers
  persistentVolumeClaimRetentionPolicy: { whenDeleted: Retain, whenScaled: Retain }
  selector:
    matchLabels: {{- include "tidelog.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "tidelog.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext: {{ toJson .Values.podSecurityContext }}
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      {{- $affinity := .Values.affinity | default dict }}
      {{- if and (eq (include "tidelog.podAntiAffinity" .) "required") (not (hasKey $affinity "podAntiAffinity")) }}
      affinity:
        {{- range $key, $value := $affinity }}
        {{ $key }}: {{ toJson $value }}
        {{- end }}
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "tidelog.selector" . | nindent 18 }}
      {{- else if $affinity }}
      affinity: {{ toJson .Values.affinity }}
      {{- else }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "tidelog.selector" . | nindent 20 }}
      {{- end }}
      containers:
        - name: broker
          image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - node
            - --config-env
            - --admin-listen=0.0.0.0:9080
            {{- range $key, $value := include "tidelog.settings" . | fromYaml }}
            - {{ printf "--config=%s=%v" $key $value | quote }}
            {{- end }}
            {{- range $key, $value := .Values.config }}
            {{- /* toJson prints large numbers without an exponent. Kubernetes reads $$ as a literal $. */}}
            {{- $text := ternary $value (toJson $value) (kindIs "string" $value) | replace "$" "$$" }}
            - {{ printf "--config=%s=%s" $key $text | quote }}
            {{- end }}
            {{- range $services }}
            - --{{ .name }}=0.0.0.0:{{ .port }}
            {{- if .secret }}
            - --{{ .name }}-config=/etc/tidelog/{{ .name }}/properties
            {{- end }}
            {{- end }}
            {{- range include "tidelog.anonymousFlags" . | fromYamlArray }}
            - {{ . }}
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: NODE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            {{- if and $store.secretName (not $hasStoreFile) }}
            - name: STORE_ACCOUNT_KEY
              valueFrom:
                secretKeyRef: { name: {{ quote $store.secretName }}, key: accountKey }
            {{- end }}
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - { name: kafka, containerPort: 9092 }
            - { name: peer, containerPort: 9093 }
            - { name: admin, containerPort: 9080 }
            {{- if (include "tidelog.external" . | fromYaml).address }}
            - { name: external, containerPort: 9094 }
            {{- end }}
            {{- range $services }}
            - { name: {{ .name }}, containerPort: {{ .port }} }
            {{- end }}
          startupProbe:
            httpGet: { path: /livez, port: admin, scheme: {{ $scheme }} }
            timeoutSeconds: 5
            periodSeconds: 5
            failureThreshold: 120
          livenessProbe:
            httpGet: { path: /livez, port: admin, scheme: {{ $scheme }} }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: admin, scheme: {{ $scheme }} }
            timeoutSeconds: 5
            periodSeconds: 5
          resources: {{ toJson .Values.resources }}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          # Secrets are mounted without subPath, because Kubernetes would not update them otherwise.
          volumeMounts:
            - { name: data, mountPath: /var/lib/kafka/data }
            - { name: tmp, mountPath: /tmp }
            {{- if .Values.tls.secretName }}
            - { name: tls, mountPath: /etc/tidelog/tls, readOnly: true }
            {{- end }}
            {{- if .Values.sasl.secretName }}
            - { name: sasl, mountPath: /etc/tidelog/sasl, readOnly: true }
            - { name: decoy, mountPath: /etc/tidelog/decoy, readOnly: true }
            {{- end }}
            {{- range $services }}
            {{- if .secret }}
            - { name: {{ .name }}, mountPath: /etc/tidelog/{{ .name }}, readOnly: true }
            {{- end }}
            {{- end }}
            {{- if $hasStoreFile }}
            - { name: object-store, mountPath: /etc/tidelog/store, readOnly: true }
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - { name: tmp, emptyDir: {} }
        {{- with .Values.tls.secretName }}
        - { name: tls, secret: { secretName: {{ quote . }}, defaultMode: 0440 } }
        {{- end }}
        {{- with .Values.sasl.secretName }}
        - { name: sasl, secret: { secretName: {{ quote . }}, defaultMode: 0440 } }
        - name: decoy
          secret:
            secretName: {{ $.Values.sasl.decoyKeySecretName | default (printf "%s-decoy-key" $.Release.Name) | quote }}
            defaultMode: 0440
        {{- end }}
        {{- range $services }}
        {{- if .secret }}
        - { name: {{ .name }}, secret: { secretName: {{ quote .secret }}, defaultMode: 0440 } }
        {{- end }}
        {{- end }}
        {{- if $hasStoreFile }}
        - { name: object-store, secret: { secretName: {{ quote $store.secretName }}, defaultMode: 0440 } }
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        annotations:
          # Claim templates are immutable, so Kubernetes also refuses other founders that come from `helm template`.
          tidelog/initial-brokers: {{ include "tidelog.founders" . | quote }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: { storage: {{ .Values.storage.size }} }
