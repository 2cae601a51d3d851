# Required: an image built from the repository's Containerfile, with its tag or digest.
image: ""
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# Cannot be changed after the installation.
members: 3
# Set to "existing" once the cluster runs, so that emptied members never start a new one.
clusterState: new
clusterDomain: cluster.local
compactionRetention: 1h
# More flags for kvstored.
extraArgs: []

storage:
  size: 8Gi
  # Empty selects the default StorageClass.
  className: ""

tls:
  # A Secret with the members' ca.crt, tls.crt and tls.key. Without it, certificates are generated.
  secretName: ""

backup:
  # Either a URL such as s3://BUCKET/PREFIX?region=REGION, or an existing ReadWriteMany claim.
  s3: ""
  claimName: ""
  # A Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  credentialsSecretName: ""
  # A Secret whose entry "key" encrypts the backup.
  keySecretName: ""
  retention: 24h

resources:
  requests: {cpu: 100m, memory: 256Mi}
podAnnotations: {}
nodeSelector: {}
tolerations: []
# By default, members prefer different nodes.
affinity: {}
