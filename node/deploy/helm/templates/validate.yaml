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

{{- $store := .Values.tieredStorage | default dict }}
{{- if and (or $store.provider $store.bucket $store.secretName) (not (and $store.provider $store.bucket)) }}
{{- fail "Tiered storage needs both tieredStorage.provider and tieredStorage.bucket." }}
{{- end }}
{{- if and (eq ($store.provider | default "") "azure") (not $store.account) }}
{{- fail "Azure needs the name of the storage account. Set tieredStorage.account." }}
{{- end }}

{{- $backup := .Values.backup | default dict }}
{{- $stores := len (compact (list $backup.claimName $backup.storeSecretName)) }}
{{- if and $backup.schedule (ne $stores 1) }}
{{- fail "backup.schedule needs one store. Set either backup.claimName or backup.storeSecretName." }}
{{- end }}
{{- if and $stores (not $backup.schedule) }}
{{- fail "No backup would be taken. Set backup.schedule, or remove backup.claimName and backup.storeSecretName." }}
{{- end }}
{{- $hasPassword := and .Values.sasl.secretName (without .Values.sasl.mechanisms "OAUTHBEARER") }}
{{- $needsOtherLogin := and (or .Values.sasl.secretName .Values.acls.enabled) (not $hasPassword) }}
{{- if and $backup.schedule (or $needsOtherLogin (eq .Values.tls.clientAuth "required")) (not $backup.configSecretName) }}
{{- fail "The backup job needs a Kafka login of its own. Set backup.configSecretName." }}
{{- end }}

{{- range $key, $_ := include "tidelog.settings" . | fromYaml }}
{{- if hasKey ($.Values.config | default dict) $key }}
{{- fail (printf "The chart manages the setting %s. Remove it from config." $key) }}
{{- end }}
{{- end }}

{{- range include "tidelog.restServices" . | fromYamlArray }}
{{- $needsPassword := and $.Values.sasl.secretName (eq .key "schemaRegistry") }}
{{- if and (or $needsPassword (eq $.Values.tls.clientAuth "required")) (not .secret) }}
{{- fail (printf "%s needs a Kafka login of its own. Set %s.configSecretName." .key .key) }}
{{- end }}
{{- $hasLogin := or $.Values.sasl.secretName (contains "--http-auth" (join " " ($.Values.extraArgs | default list))) }}
{{- if and $.Values.acls.enabled (not $hasLogin) }}
{{- fail (printf "With ACLs, the callers of %s need a login. Set sasl.secretName, or --http-auth in extraArgs." .key) }}
{{- end }}
{{- end }}

{{- $external := include "tidelog.external" . | fromYaml }}
{{- if $external.address }}
{{- if not (or .Values.sasl.secretName (eq .Values.tls.clientAuth "required") $external.allowAnonymous) }}
{{- fail "external.address would admit anyone. Require a login, or set external.allowAnonymous." }}
{{- end }}
{{- if and (gt (int .Values.brokers) 1) (not (contains "{id}" $external.address)) }}
{{- fail "Each broker needs its own external.address. Put {id} in the host or in the port." }}
{{- end }}
{{- end }}

{{- $brokers := int .Values.brokers }}
{{- $founders := include "tidelog.founders" . | int }}
{{- $installed := include "tidelog.installedFounders" . | int }}
{{- if and $installed (ne $installed $founders) }}
{{- fail (printf "Cannot change founders from %d to %d: it is fixed at installation." $installed $founders) }}
{{- end }}
{{- if and (eq $founders 1) (gt $brokers 1) }}
{{- $reason := "if that pod lost its volume, it would found a second cluster. Install a new release with 3 brokers." }}
{{- fail (printf "Cannot scale a cluster with one founder to %d brokers: %s" $brokers $reason) }}
{{- end }}
{{- if and (gt $founders 1) (lt $brokers 3) }}
{{- fail (printf "Cannot scale a cluster with %d founders to one broker: it needs at least 3." $founders) }}
{{- end }}
{{- if and .Release.IsInstall (not $installed) (lt $brokers $founders) }}
{{- fail (printf "A new cluster needs all its founders. Set brokers to at least %d." $founders) }}
{{- end }}
