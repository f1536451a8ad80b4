{{- if and .Values.sasl.secretName (not .Values.sasl.decoyKeySecretName) }}
{{- $name := printf "%s-decoy-key" .Release.Name }}
{{- /* An upgrade keeps the key. Salts that change would show which users do not exist. */}}
{{- $existing := lookup "v1" "Secret" .Release.Namespace $name }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "tidelog.labels" . | nindent 4 }}
data:
  key: {{ dig "data" "key" (randAlphaNum 48 | b64enc) $existing | quote }}
{{- end }}
