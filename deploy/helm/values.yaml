# docs/operations/cluster.md describes the chart. Its service has gRPC on port 9000, HTTP on 8080 and Kafka on 9092.
#
# A node learns its zone from its pod's label topology.kubernetes.io/zone. If your Kubernetes does not copy that label
# to pods, use `chronon cluster placement --zone`. The volume of a removed pod stays. If the pod returns, it empties
# the volume, and joins under a new id.

# Change this with `helm upgrade`, which moves the data off the pods that it removes. `kubectl scale` does not.
replicaCount: 3
# Build it from deploy/Dockerfile.
image: chronon:local
# A Secret with ca.pem, ca.key and admin.token. If this is empty, the chart creates one.
# A tool that renders charts without a connection to the cluster, such as Argo CD, needs one, and must not run the
# decommissioning job before the first installation:
#   chronon tls init --dir secrets
#   kubectl create secret generic events-secrets --from-file=secrets/ca.pem --from-file=secrets/ca.key \
#     --from-literal=admin.token="chronon_$(openssl rand -hex 32)"
existingSecret: ""
# Further names for the certificates, such as that of a load balancer.
extraHosts: []
# Keys of `chronon serve`, as in `webhooks: [https://hooks.example.com/]`.
config: {}
kafka:
  enabled: true
storage:
  size: 20Gi
  className: ""
resources:
  requests: {cpu: "1", memory: 2Gi}
# False lets pods share a machine, which is only for trying the chart.
onePodPerMachine: true
# A job that writes backups to a volume of its own, and verifies each.
backup:
  enabled: false
  schedule: "0 3 * * *"
  # The number of backups to keep.
  keep: 7
  size: 20Gi
  className: ""
