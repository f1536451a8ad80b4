{{- $backup := .Values.backup | default dict }}
{{- if $backup.schedule }}
{{- /* The name of a CronJob has at most 52 characters. */}}
{{- $name := printf "%s-backup" (trunc 45 .Release.Name) }}
{{- $store := ternary "/etc/tidelog/backup-store/properties" "/var/backups/tidelog" (empty $backup.claimName) }}
{{- $tiered := .Values.tieredStorage | default dict }}
{{- $remote := dict }}
{{- range $key, $value := merge (include "tidelog.settings" . | fromYaml) (.Values.config | default dict) }}
{{- if hasPrefix "rsm.config." $key }}
{{- $_ := set $remote $key (ternary $value (toJson $value) (kindIs "string" $value)) }}
{{- end }}
{{- end }}
{{- $brokers := list }}
{{- range $id := untilStep 1 (int (add1 (min .Values.brokers 3))) 1 }}
{{- $brokers = append $brokers (printf "%s-%d.%s:9092" $.Release.Name $id (include "tidelog.domain" $)) }}
{{- end }}

{{- /* Only `create` gets the login and the brokers' object store. */}}
{{- $client := ternary "/etc/tidelog/job/client.properties" "/etc/tidelog/client/properties" (empty $backup.configSecretName) }}
{{- $create := list "create" (printf "--bootstrap-server=%s" (join "," $brokers)) (printf "--command-config=%s" $client) }}
{{- if $remote }}
{{- $create = append $create "--remote-store=/etc/tidelog/job/remote.properties" }}
{{- end }}
{{- $create = concat $create ($backup.extraArgs | default list) }}
{{- $secrets := dict }}
{{- if $backup.configSecretName }}
{{- $_ := set $secrets "client" $backup.configSecretName }}
{{- else if .Values.sasl.secretName }}
{{- $_ := set $secrets "sasl" .Values.sasl.secretName }}
{{- end }}
{{- if and $tiered.secretName (ne $tiered.provider "azure") }}
{{- $_ := set $secrets "store" $tiered.secretName }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "tidelog.labels" . | nindent 4 }}
data:
  {{- if not $backup.configSecretName }}
  client.properties: |
    security.protocol={{ include "tidelog.protocol" . }}
    {{- if .Values.tls.secretName }}
    ssl.ca.location=/etc/tidelog/tls/ca.crt
    {{- end }}
    {{- if .Values.sasl.secretName }}
    sasl.mechanism={{ without .Values.sasl.mechanisms "OAUTHBEARER" | sortAlpha | last }}
    sasl.username={{ include "tidelog.property" .Values.sasl.user }}
    sasl.password=${dir:/etc/tidelog/sasl:password}
    {{- end }}
  {{- end }}
  {{- with $remote }}
  remote.properties: |
    {{- range $key, $value := . }}
    {{ $key }}={{ include "tidelog.property" $value }}
    {{- end }}
  {{- end }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "tidelog.labels" . | nindent 4 }}
spec:
  schedule: {{ quote $backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # A second attempt would hide a failed verification.
      backoffLimit: 0
      # The pod has none of the brokers' labels, which would add it to their Services.
      template:
        metadata:
          labels: {{ toJson (.Values.podLabels | default dict) }}
          annotations: {{ toJson .Values.podAnnotations }}
        spec:
          restartPolicy: Never
          {{- with $backup.serviceAccountName | default .Values.serviceAccountName }}
          serviceAccountName: {{ quote . }}
          {{- end }}
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext: {{ toJson .Values.podSecurityContext }}
          imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
          nodeSelector: {{ toJson .Values.nodeSelector }}
          tolerations: {{ toJson .Values.tolerations }}
          # Each container starts only after the one before it has succeeded.
          initContainers:
            {{- range list $create (list "verify") (list "prune" (printf "--keep=%s" ($backup.keep | default "30d"))) }}
            {{- $step := first . }}
            {{- if eq $step "prune" }}
          containers:
            {{- end }}
            - name: {{ $step }}
              image: {{ printf "%s:%s" $.Values.image.repository ($.Values.image.tag | default $.Chart.AppVersion) | quote }}
              imagePullPolicy: {{ $.Values.image.pullPolicy }}
              args: {{ concat (list "backup" $step (printf "--store=%s" $store)) (rest .) | toJson }}
              env:
                {{- if and (eq $step "create") $tiered.secretName (eq ($tiered.provider | default "") "azure") }}
                - name: STORE_ACCOUNT_KEY
                  valueFrom:
                    secretKeyRef: { name: {{ quote $tiered.secretName }}, key: accountKey }
                {{- end }}
                {{- range $.Values.extraEnv }}
                - {{ toJson . }}
                {{- end }}
              resources: {{ toJson ($backup.resources | default dict) }}
              terminationMessagePolicy: FallbackToLogsOnError
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: { drop: [ALL] }
              volumeMounts:
                - { name: backups, mountPath: {{ trimSuffix "/properties" $store }} }
                {{- if eq $step "create" }}
                - { name: job, mountPath: /etc/tidelog/job, readOnly: true }
                {{- if $.Values.tls.secretName }}
                - { name: tls, mountPath: /etc/tidelog/tls, readOnly: true }
                {{- end }}
                {{- range $volume, $_ := $secrets }}
                - { name: {{ $volume }}, mountPath: /etc/tidelog/{{ $volume }}, readOnly: true }
                {{- end }}
                {{- end }}
            {{- end }}
          volumes:
            {{- with $backup.claimName }}
            - { name: backups, persistentVolumeClaim: { claimName: {{ quote . }} } }
            {{- else }}
            - { name: backups, secret: { secretName: {{ quote $backup.storeSecretName }}, defaultMode: 0440 } }
            {{- end }}
            - { name: job, configMap: { name: {{ $name }} } }
            {{- with .Values.tls.secretName }}
            - { name: tls, secret: { secretName: {{ quote . }}, items: [{ key: ca.crt, path: ca.crt }] } }
            {{- end }}
            {{- range $volume, $secret := $secrets }}
            - { name: {{ $volume }}, secret: { secretName: {{ quote $secret }}, defaultMode: 0440 } }
            {{- end }}
{{- end }}
