{{- /*
A job that stops an upgrade or a rollback that would delete the pod of a member. It asks an admin port, which needs no
login. `.last` is the highest node id that can have a pod.
*/}}
{{- define "tidelog.scaleDownCheck" }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-{{ .name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "tidelog.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: {{ .hook }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  # The pod has none of the brokers' labels, which would add it to their Services.
  template:
    metadata:
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: {{ toJson .Values.podSecurityContext }}
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      containers:
        - name: check
          image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command:
            - sh
            - -c
            - |
              ask() {
                curl --silent --show-error --fail --max-time 10 --noproxy '*' \
                  {{- if .Values.tls.secretName }}
                  --cacert /etc/tidelog/tls/ca.crt --proto-default https \
                  {{- end }}
                  "{{ .Release.Name }}-$1.{{ include "tidelog.domain" . }}:9080/$2"
              }
              for broker in `seq {{ .Values.brokers }}`; do
                ask "$broker" readyz > /dev/null && members=`ask "$broker" members` || continue
                status=0
                for member in $members; do
                  [ "$member" -gt {{ .Values.brokers }} ] && [ "$member" -le {{ .last }} ] || continue
                  echo "Broker $member is still a member. Run 'tidelog cluster decommission $member' and wait for it." >&2
                  status=1
                done
                exit $status
              done
              {{- if eq .hook "pre-rollback" }}
              # A rollback that deletes no pod must be able to repair a cluster that is down. DNS lists unready pods
              # too, and the name of the Service shows that DNS works.
              deletes_pods() {
                for pod in $(seq {{ add1 .Values.brokers }} {{ .last }}); do
                  getent hosts "{{ .Release.Name }}-$pod.{{ include "tidelog.domain" . }}" && return
                done
                ! getent hosts {{ .Release.Name }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
              }
              deletes_pods > /dev/null || exit 0
              {{- end }}
              echo "No remaining broker is ready, so the members of the cluster are unknown." >&2
              exit 1
          resources: { requests: { cpu: 10m, memory: 32Mi } }
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          {{- with .Values.tls.secretName }}
          volumeMounts:
            - { name: tls, mountPath: /etc/tidelog/tls, readOnly: true }
      volumes:
        - { name: tls, secret: { secretName: {{ quote . }}, items: [{ key: ca.crt, path: ca.crt }] } }
          {{- end }}
{{- end }}

{{- $replicas := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name | dig "spec" "replicas" 0 | int }}
{{- if gt $replicas (int .Values.brokers) }}
{{- include "tidelog.scaleDownCheck" (merge (dict "name" "scale-down" "hook" "pre-upgrade" "last" $replicas) .) }}
{{- end }}

{{- /*
A rollback runs the hooks of its target as they were rendered then. So every revision has this job, and it allows for
the schema's maximum of `brokers`. The lookup of a list is empty only without an API server, as in `helm template`,
whose output kubectl would run as an ordinary job.
*/}}
{{- if lookup "apps/v1" "StatefulSet" .Release.Namespace "" }}
{{- include "tidelog.scaleDownCheck" (merge (dict "name" "rollback" "hook" "pre-rollback" "last" 50) .) }}
{{- end }}
