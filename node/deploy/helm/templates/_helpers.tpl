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

{{/* The domain of the pods' host names. */}}
{{- define "tidelog.domain" -}}
{{ .Release.Name }}-brokers.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The number of founders on the first volume claim, if it exists. It outlives the release. */}}
{{- define "tidelog.installedFounders" -}}
{{- $claim := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-1" .Release.Name) }}
{{- dig "metadata" "annotations" "tidelog/initial-brokers" "" $claim }}
{{- end }}

{{- define "tidelog.founders" -}}
{{- $initial := ternary (int .Values.brokers) 3 (has (int .Values.brokers) (list 1 3 5)) }}
{{- .Values.founders | default (include "tidelog.installedFounders" .) | default $initial }}
{{- end }}

{{/*
Whether a machine for each broker is "required" or "preferred". Only a new cluster gets the requirement by default: the
volumes of an existing one may be bound to the same machine, where its pods could then not start.
*/}}
{{- define "tidelog.podAntiAffinity" -}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- $rules := dig "spec" "template" "spec" "affinity" "podAntiAffinity" dict $installed }}
{{- $isNew := and .Release.IsInstall (not $installed) (not (include "tidelog.installedFounders" .)) }}
{{- $isRequired := or $isNew (hasKey $rules "requiredDuringSchedulingIgnoredDuringExecution") }}
{{- .Values.podAntiAffinity | default (ternary "required" "preferred" $isRequired) }}
{{- end }}

{{/* The value `external` as YAML, with defaults for `helm upgrade --reuse-values` from a chart without it. */}}
{{- define "tidelog.external" -}}
{{- merge (deepCopy (.Values.external | default dict)) (dict "type" "LoadBalancer") | toYaml }}
{{- end }}

{{/* The enabled REST services as a YAML list. A service's name is also that of its flag and of its port. */}}
{{- define "tidelog.restServices" -}}
{{- range list (list "schemaRegistry" "schema-registry" 8081) (list "restProxy" "rest-proxy" 8082) }}
{{- $values := get $.Values (first .) | default dict }}
{{- if $values.enabled }}
- {{ dict "key" (first .) "name" (index . 1) "port" (last .) "secret" $values.configSecretName | toJson }}
{{- end }}
{{- end }}
{{- end }}

{{/* The flags that open those services to all callers, if the Kafka port is open too, as a YAML list. */}}
{{- define "tidelog.anonymousFlags" -}}
{{- $flags := join " " (.Values.extraArgs | default list) }}
{{- $needsLogin := or .Values.sasl.secretName (eq .Values.tls.clientAuth "required") .Values.acls.enabled }}
{{- if and (include "tidelog.restServices" .) (not $needsLogin) (not (contains "--http-auth" $flags)) }}
- --http-auth=none
{{- /* That flag would also open the console, which is otherwise off. */}}
{{- if not (regexMatch "--console[= ]" $flags) }}
- --console=off
{{- end }}
{{- end }}
{{- end }}

{{/* The broker settings that the chart manages, as YAML. Kubernetes expands $(NAME) from the pod's environment. */}}
{{- define "tidelog.settings" -}}
{{- /* Nothing here may depend on the number of brokers, or scaling would restart every pod. */}}
{{- $domain := include "tidelog.domain" . }}
{{- $host := printf "%s-$(NODE_ID).%s" .Release.Name $domain }}
{{- $protocol := include "tidelog.protocol" . }}
{{- $external := (include "tidelog.external" . | fromYaml).address | default "" | replace "{id}" "$(NODE_ID)" }}
{{- $voters := list }}
{{- range $id := untilStep 1 (int (add1 (include "tidelog.founders" .))) 1 }}
{{- $voters = append $voters (printf "%d@%s-%d.%s:9093" $id $.Release.Name $id $domain) }}
{{- end }}
{{- $peerProtocol := "PLAINTEXT" }}
{{- if and .Values.tls.secretName (eq .Values.tls.peer "required") }}{{ $peerProtocol = "SSL" }}{{ end }}
node.id: $(NODE_ID)
log.dirs: /var/lib/kafka/data
controller.quorum.voters: {{ join "," $voters }}
listeners: CLIENT://0.0.0.0:9092,CONTROLLER://0.0.0.0:9093{{ if $external }},EXTERNAL://0.0.0.0:9094{{ end }}
advertised.listeners: CLIENT://{{ $host }}:9092,CONTROLLER://{{ $host }}:9093{{ with $external }},EXTERNAL://{{ . }}{{ end }}
listener.security.protocol.map: CLIENT:{{ $protocol }},CONTROLLER:{{ $peerProtocol }}
{{- if $external }},EXTERNAL:{{ $protocol }}{{ end }}
{{- if .Values.tls.secretName }}
ssl.certificate.location: /etc/tidelog/tls/tls.crt
ssl.key.location: /etc/tidelog/tls/tls.key
ssl.ca.location: /etc/tidelog/tls/ca.crt
listener.name.client.ssl.client.auth: {{ .Values.tls.clientAuth }}
{{- if $external }}
listener.name.external.ssl.client.auth: {{ .Values.tls.clientAuth }}
{{- end }}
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
{{- $store := .Values.tieredStorage | default dict }}
{{- with $store.provider }}
remote.log.storage.system.enable: true
rsm.config.storage.{{ . }}.{{ ternary "container" "bucket" (eq . "azure") }}.name: {{ quote $store.bucket }}
{{- $optional := dict "key.prefix" $store.keyPrefix (printf "storage.%s.endpoint.url" .) $store.endpoint }}
{{- $optional = merge $optional (dict "storage.s3.region" $store.region "storage.azure.account.name" $store.account) }}
{{- range $key, $value := $optional }}
{{- if $value }}
rsm.config.{{ $key }}: {{ quote $value }}
{{- end }}
{{- end }}
{{- if and $store.secretName (eq . "azure") }}
rsm.config.storage.azure.account.key: ${env:STORE_ACCOUNT_KEY}
{{- else if $store.secretName }}
rsm.config.storage.{{ ternary "aws.credentials.file" "gcs.credentials.path" (eq . "s3") }}: /etc/tidelog/store/credentials
{{- end }}
{{- end }}
{{- if .Values.acls.enabled }}
authorizer.class.name: org.apache.kafka.metadata.authorizer.StandardAuthorizer
{{- with .Values.acls.superUsers }}
super.users: {{ join ";" . | quote }}
{{- end }}
{{- end }}
{{- end }}

{{/* A text as the value in a properties file. */}}
{{- define "tidelog.property" -}}
{{ . | replace "\\" "\\\\" | replace "\n" "\\n" }}
{{- end }}
