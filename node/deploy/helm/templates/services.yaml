# Kafka's ports are published for unready pods. Brokers must find each other before they are ready, and one partition
# without a leader can make every broker unready. An HTTP client does not try another pod, so a Service with the port of
# the registry or the proxy has only ready pods.
apiVersion: v1
kind: Service
metadata:
  name: {{ quote .Release.Name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "tidelog.labels" . | nindent 4 }}
spec:
  publishNotReadyAddresses: {{ include "tidelog.restServices" . | empty }}
  selector: {{- include "tidelog.selector" . | nindent 4 }}
  ports:
    - { name: kafka, port: 9092, targetPort: kafka }
    {{- range include "tidelog.restServices" . | fromYamlArray }}
    - { name: {{ .name }}, port: {{ .port }}, targetPort: {{ .name }} }
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-brokers
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "tidelog.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "tidelog.selector" . | nindent 4 }}
  ports:
    - { name: kafka, port: 9092, targetPort: kafka }
    - { name: peer, port: 9093, targetPort: peer }
    - { name: admin, port: 9080, targetPort: admin }
{{- $external := include "tidelog.external" . | fromYaml }}
{{- if $external.address }}
{{- range $id := untilStep 1 (int (add1 .Values.brokers)) 1 }}
{{- $address := $external.address | replace "{id}" (toString $id) }}
{{- $port := splitList ":" $address | last | atoi }}
{{- if not (and (ge $port 1) (le $port 65535)) }}
{{- fail (printf "external.address gives broker %d the address %s, whose port is invalid." $id $address) }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $.Release.Name | trunc 51 }}-{{ $id }}-external
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "tidelog.labels" $ | nindent 4 }}
  annotations: {{ $external.annotations | default dict | toJson | replace "{id}" (toString $id) }}
spec:
  type: {{ $external.type }}
  publishNotReadyAddresses: true
  selector:
    {{- include "tidelog.selector" $ | nindent 4 }}
    apps.kubernetes.io/pod-index: {{ quote $id }}
  ports:
    - name: external
      port: {{ $port }}
      targetPort: external
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ $port }}
      {{- end }}
{{- end }}
{{- end }}
