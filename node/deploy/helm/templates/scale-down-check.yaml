{{- /* Stops an upgrade that would delete the pod of a member. The job asks an admin port, which needs no login. */}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- if gt (dig "spec" "replicas" 0 $set | int) (int .Values.brokers) }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-scale-down
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "tidelog.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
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
                  [ "$member" -gt {{ .Values.brokers }} ] && [ "$member" -le {{ $set.spec.replicas }} ] || continue
                  echo "Broker $member is still a member. Run 'tidelog cluster decommission $member' and wait for it." >&2
                  status=1
                done
                exit $status
              done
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
