# Both services publish unready pods. Brokers must find each other before they are ready, and one partition without a
# leader can make every broker unready.
apiVersion: v1
kind: Service
metadata:
  name: {{ quote .Release.Name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "tidelog.labels" . | nindent 4 }}
spec:
  publishNotReadyAddresses: true
  selector: {{- include "tidelog.selector" . | nindent 4 }}
  ports:
    - { name: kafka, port: 9092, targetPort: kafka }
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
