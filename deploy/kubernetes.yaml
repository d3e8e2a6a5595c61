# A three-node cluster on Kubernetes, with TLS on every port. This file has not been run on a real Kubernetes cluster.
#
# Build the image from deploy/Dockerfile. Load it into the nodes, or push it to a registry and change `image` below.
#
#   chronon tls init --node 1=chronon-0.chronon,2=chronon-1.chronon,3=chronon-2.chronon \
#     --node 1=chronon,2=chronon,3=chronon --node 1=chronon-client,2=chronon-client,3=chronon-client
#   kubectl create secret generic chronon-tls --from-file=tls/ca.pem \
#     $(printf -- '--from-file=tls/node-%s ' 1.pem 1.key 2.pem 2.key 3.pem 3.key)
#   kubectl apply -f deploy/kubernetes.yaml
#
# A pod never formats itself: with an empty volume, it waits in its init container. Format each once, by hand:
#
#   for n in 1 2 3; do kubectl exec chronon-$((n - 1)) -c wait-for-format -- sh /etc/chronon/format.sh $n; done
#
# Then run `chronon auth enable` with the administrator's certificate. Until then, port 8080 answers only probes.
#
# All pods mount one secret, so each can read the other nodes' keys. Changing `replicas` adds and removes no node.
#
# A pod that waits again has lost its disk, and needs a new node id. If it is chronon-0, which was node 1:
#
#   chronon tls issue --node 4=chronon-0.chronon,4=chronon,4=chronon-client
#   # Add the two files to the secret, and change 1= to 4= in `peers` below. Then, as an administrator:
#   kubectl exec chronon-0 -c wait-for-format -- sh /etc/chronon/format.sh 4 --join
#   chronon cluster replace 1 --by 4 --address chronon-0.chronon:9200
apiVersion: v1
kind: ConfigMap
metadata:
  name: chronon
data:
  peers: 1=chronon-0.chronon:9200,2=chronon-1.chronon:9200,3=chronon-2.chronon:9200
  # The node id is stored on the volume and not derived from the pod's name, because an id belongs to one disk.
  format.sh: |
    set -eu
    node=${1:?usage: format.sh NODE_ID [--join]}
    shift
    chronon format --data-dir /var/lib/chronon/data --cluster c1 --node "$node" --voters 1,2,3 "$@"
    cat > /var/lib/chronon/node.toml.new <<END
    data_dir = "/var/lib/chronon/data"
    cluster = "c1"
    node = $node
    node_certificate = "/etc/chronon-tls/node-$node.pem"
    node_key = "/etc/chronon-tls/node-$node.key"
    grpc_certificate = "/etc/chronon-tls/node-$node.pem"
    grpc_key = "/etc/chronon-tls/node-$node.key"
    http_certificate = "/etc/chronon-tls/node-$node.pem"
    http_key = "/etc/chronon-tls/node-$node.key"
    END
    sync /var/lib/chronon/node.toml.new
    mv /var/lib/chronon/node.toml.new /var/lib/chronon/node.toml
    sync /var/lib/chronon
---
apiVersion: v1
kind: Service
metadata:
  name: chronon
  labels: {app.kubernetes.io/name: chronon}
spec:
  clusterIP: None
  # A node becomes ready only after it has found its peers by these names.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: chronon}
  ports:
    - {name: grpc, port: 9000}
    - {name: requests, port: 9100}
    - {name: peers, port: 9200}
    - {name: https, port: 8080}
---
# The address for clients, as in https://chronon-client:8080. It leads only to ready pods.
apiVersion: v1
kind: Service
metadata:
  name: chronon-client
  labels: {app.kubernetes.io/name: chronon}
spec:
  selector: {app.kubernetes.io/name: chronon}
  ports:
    - {name: grpc, port: 9000}
    - {name: https, port: 8080}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: chronon
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: chronon}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: chronon
spec:
  serviceName: chronon
  replicas: 3
  # No node is ready without a majority, so the pods must start together.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {app.kubernetes.io/name: chronon}
  template:
    metadata:
      labels: {app.kubernetes.io/name: chronon}
    spec:
      automountServiceAccountToken: false
      # Service links would add variables that start with CHRONON_.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        runAsGroup: 999
        fsGroup: 999
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: chronon}
      initContainers:
        - name: wait-for-format
          image: chronon:local
          command: [sh, -c]
          args:
            - |
              trap 'exit 1' TERM
              [ -f /var/lib/chronon/node.toml ] || echo "the volume is empty; a replaced disk needs a new node id"
              until [ -f /var/lib/chronon/node.toml ]; do sleep 2; done
          securityContext: &restricted
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/chronon}
            - {name: scripts, mountPath: /etc/chronon, readOnly: true}
      containers:
        - name: chronon
          image: chronon:local
          args: [serve, --config, /var/lib/chronon/node.toml]
          env:
            - name: CHRONON_PEERS
              valueFrom:
                configMapKeyRef: {name: chronon, key: peers}
            - {name: CHRONON_PEERS_LISTEN, value: "0.0.0.0:9200"}
            - {name: CHRONON_REQUESTS, value: "0.0.0.0:9100"}
            - {name: CHRONON_GRPC, value: "0.0.0.0:9000"}
            - {name: CHRONON_HTTP, value: "0.0.0.0:8080"}
            - {name: CHRONON_NODE_CA, value: /etc/chronon-tls/ca.pem}
            - {name: CHRONON_GRPC_CLIENT_CA, value: /etc/chronon-tls/ca.pem}
            - {name: CHRONON_LOG_FORMAT, value: json}
          ports:
            - {name: grpc, containerPort: 9000}
            - {name: requests, containerPort: 9100}
            - {name: peers, containerPort: 9200}
            - {name: https, containerPort: 8080}
          # The kubelet has no client certificate, so http_client_ca must stay unset.
          startupProbe:
            httpGet: {path: /livez, port: https, scheme: HTTPS}
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: https, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: https, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            requests: {cpu: "1", memory: 2Gi}
          securityContext: *restricted
          volumeMounts:
            - {name: data, mountPath: /var/lib/chronon}
            - {name: tls, mountPath: /etc/chronon-tls, readOnly: true}
      volumes:
        - name: scripts
          configMap: {name: chronon}
        - name: tls
          secret: {secretName: chronon-tls, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
