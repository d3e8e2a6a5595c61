{{- $service := printf "%s.%s" .Release.Name .Release.Namespace }}
{{- $hosts := list .Release.Name $service (print $service ".svc") (print $service ".svc.cluster.local") }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
data:
  chronon.toml: {{ include "chronon.config" . | quote }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ include "chronon.selector" . }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
spec:
  serviceName: {{ .Release.Name }}-nodes
  replicas: {{ .Values.replicaCount }}
  # No node is ready without a majority, so the pods must start together.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {{ include "chronon.selector" . }}
  template:
    metadata:
      labels: {{ include "chronon.selector" . }}
      annotations: {checksum/config: {{ include "chronon.config" . | sha256sum | quote }}}
    spec:
      {{- include "chronon.pod" . | nindent 6 }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{ include "chronon.selector" . }}
      {{- if .Values.onePodPerMachine }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{ include "chronon.selector" . }}
      {{- end }}
      containers:
        - name: chronon
          {{- include "chronon.container" . | nindent 10 }}
          args:
            - |
              cd /var/lib/chronon
              # The volume of a pod that was scaled away holds a node that has left the cluster.
              if [ -e data/managed/departed ]; then mv data departed; fi
              rm -rf departed
              exec chronon serve --data-dir data --config /run/chronon/config/chronon.toml \
                --seeds "$SEEDS" --secrets /run/chronon/secrets --advertise "$POD.$DOMAIN,$HOSTS" --zone "$ZONE"
          env:
            - name: POD
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: ZONE
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}
            - {name: DOMAIN, value: {{ include "chronon.domain" . | quote }}}
            - {name: SEEDS, value: {{ include "chronon.seeds" . | quote }}}
            - {name: HOSTS, value: {{ concat $hosts .Values.extraHosts | join "," | quote }}}
            - {name: CHRONON_LOG_FORMAT, value: json}
            {{- if .Values.kafka.enabled }}
            - {name: CHRONON_KAFKA, value: "0.0.0.0:9092"}
            {{- end }}
          ports:
            - {name: https, containerPort: 8080}
          startupProbe:
            httpGet: {path: /livez, port: https, scheme: HTTPS}
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: https, scheme: HTTPS}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: https, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 2
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/chronon}
            - {name: config, mountPath: /run/chronon/config, readOnly: true}
            - {name: secrets, mountPath: /run/chronon/secrets, readOnly: true}
      volumes:
        - name: config
          configMap: {name: {{ .Release.Name }}}
        - name: secrets
          secret: {secretName: {{ include "chronon.secret" . }}, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
