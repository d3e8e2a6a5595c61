apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
spec:
  clusterIP: None
  # A node becomes ready only after it has found its peers by these names.
  publishNotReadyAddresses: true
  selector: {{ include "chronon.selector" . }}
  ports:
    - {name: peers, port: 9200}
---
# The address for clients. It leads only to ready pods.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
spec:
  selector: {{ include "chronon.selector" . }}
  ports:
    - {name: grpc, port: 9000}
    - {name: requests, port: 9100}
    - {name: https, port: 8080}
    {{- if .Values.kafka.enabled }}
    - {name: kafka, port: 9092}
    {{- end }}
