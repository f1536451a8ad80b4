{{- define "tidelog.selector" -}}
app.kubernetes.io/name: tidelog
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end }}

{{- define "tidelog.labels" -}}
{{ include "tidelog.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
app.kubernetes.io/version: {{ quote .Chart.AppVersion }}
{{- end }}

{{/* The security protocol of the client listener. */}}
{{- define "tidelog.protocol" -}}
{{ if .Values.sasl.secretName }}SASL_SSL{{ else if .Values.tls.secretName }}SSL{{ else }}PLAINTEXT{{ end }}
{{- end }}

{{/* The broker settings that the chart manages, as YAML. Kubernetes expands $(NAME) from the pod's environment. */}}
{{- define "tidelog.settings" -}}
{{- $domain := printf "%s-brokers.%s.svc.%s" .Release.Name .Release.Namespace .Values.clusterDomain }}
{{- $voters := list }}
{{- range $id := untilStep 1 (int (add1 .Values.brokers)) 1 }}
{{- $voters = append $voters (printf "%d@%s-%d.%s:9093" $id $.Release.Name $id $domain) }}
{{- end }}
{{- $peerProtocol := "PLAINTEXT" }}
{{- if and .Values.tls.secretName (eq .Values.tls.peer "required") }}{{ $peerProtocol = "SSL" }}{{ end }}
node.id: $(NODE_ID)
log.dirs: /var/lib/kafka/data
controller.quorum.voters: {{ join "," $voters }}
listeners: CLIENT://0.0.0.0:9092,CONTROLLER://0.0.0.0:9093
advertised.listeners: CLIENT://{{ .Release.Name }}-$(NODE_ID).{{ $domain }}:9092
listener.security.protocol.map: CLIENT:{{ include "tidelog.protocol" . }},CONTROLLER:{{ $peerProtocol }}
{{- if .Values.tls.secretName }}
ssl.certificate.location: /etc/tidelog/tls/tls.crt
ssl.key.location: /etc/tidelog/tls/tls.key
ssl.ca.location: /etc/tidelog/tls/ca.crt
listener.name.client.ssl.client.auth: {{ .Values.tls.clientAuth }}
tidelog.peer.tls: {{ .Values.tls.peer }}
tidelog.peer.principals: {{ quote .Values.tls.principal }}
tidelog.admin.tls: true
listener.name.admin.ssl.client.auth: none
{{- end }}
{{- if .Values.sasl.secretName }}
sasl.enabled.mechanisms: {{ join "," .Values.sasl.mechanisms }}
tidelog.bootstrap.user: {{ quote .Values.sasl.user }}
tidelog.bootstrap.password.file: /etc/tidelog/sasl/password
tidelog.scram.decoy.key.file: /etc/tidelog/decoy/key
{{- end }}
{{- if .Values.acls.enabled }}
authorizer.class.name: org.apache.kafka.metadata.authorizer.StandardAuthorizer
{{- with .Values.acls.superUsers }}
super.users: {{ join ";" . | quote }}
{{- end }}
{{- end }}
{{- end }}
