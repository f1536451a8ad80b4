{{- /* Checks that values.schema.json cannot express, or cannot explain. This file renders no object. */}}
{{- $_ := required "Set image.repository to an image of node/deploy/docker/Dockerfile." .Values.image.repository }}

{{- if not (regexMatch "^[a-z][-a-z0-9]{0,51}$" .Release.Name) }}
{{- fail "The release name must start with a letter, and have at most 52 letters, digits and hyphens." }}
{{- end }}

{{- if and (not .Values.tls.secretName) (or .Values.sasl.secretName (ne .Values.tls.clientAuth "none")) }}
{{- fail "sasl.secretName and tls.clientAuth need TLS. Set tls.secretName." }}
{{- end }}

{{- $certificateAdmin := and (ne .Values.tls.clientAuth "none") .Values.acls.superUsers }}
{{- if and .Values.acls.enabled (not (or .Values.sasl.secretName $certificateAdmin)) }}
{{- fail "acls.enabled needs a super user. Set sasl.secretName, or tls.clientAuth and acls.superUsers." }}
{{- end }}

{{- range $key, $_ := include "tidelog.settings" . | fromYaml }}
{{- if hasKey ($.Values.config | default dict) $key }}
{{- fail (printf "The chart manages the setting %s. Remove it from config." $key) }}
{{- end }}
{{- end }}

{{- /* The claim outlives the release, so this also covers a new installation on the old volumes. */}}
{{- $claim := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-1" .Release.Name) }}
{{- $size := dig "metadata" "annotations" "tidelog/initial-brokers" .Values.brokers $claim | int }}
{{- if ne $size (int .Values.brokers) }}
{{- $hint := "the size of a cluster is fixed. Install a new release under another name." }}
{{- fail (printf "Cannot change brokers from %d to %d: %s" $size (int .Values.brokers) $hint) }}
{{- end }}
