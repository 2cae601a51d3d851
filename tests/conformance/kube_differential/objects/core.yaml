# Valid objects of the core group. Each is small and has one theme, so that a difference comes with
# a short example. An object needs only the fields that are valid in no other company: the generator
# adds the others from the schema, and removes those that a release does not have.
- &pod
  apiVersion: v1
  kind: Pod
  metadata: {name: plain}
  spec: &plain
    automountServiceAccountToken: false
    containers: [&container {name: c, image: "nginx:1"}]
  status: {phase: Pending}
- <<: *pod
  metadata:
    name: described
    labels: {app: a}
    annotations: {example.com/a: b}
    finalizers: [example.com/hold]
    ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: owner, uid: u1, controller: true}]
  spec:
    containers: [{name: c, image: nginx}]
    activeDeadlineSeconds: 100
    terminationGracePeriodSeconds: 5
- <<: *pod
  metadata: {name: volume}
  spec:
    <<: *plain
    volumes: [{name: v, emptyDir: {}}]
    containers: [{<<: *container, volumeMounts: [{name: v, mountPath: /v, readOnly: true}]}]
- <<: *pod
  metadata: {name: device}
  spec:
    <<: *plain
    volumes: [{name: claim, persistentVolumeClaim: {claimName: claim}}]
    containers: [{<<: *container, volumeDevices: [{name: claim, devicePath: /dev/a}]}]
- <<: *pod
  metadata: {name: served}
  spec:
    <<: *plain
    containers:
      - <<: *container
        ports: [{name: http, containerPort: 80, hostPort: 8080}]
        env: [{name: A, value: b}]
        livenessProbe: {httpGet: {port: http, path: /healthz}}
        readinessProbe: {tcpSocket: {port: 80}}
        startupProbe: {exec: {command: ["true"]}}
- <<: *pod
  metadata: {name: sized}
  spec:
    <<: *plain
    containers:
      - <<: *container
        resources: {requests: {cpu: 100m, memory: 64Mi}, limits: {cpu: "1", memory: 128Mi}}
        resizePolicy: [{resourceName: cpu, restartPolicy: NotRequired}]
- <<: *pod
  metadata: {name: shared}
  spec:
    <<: *plain
    resources: {limits: {cpu: "2", memory: 1Gi}}
    containers: [{<<: *container, resources: {requests: {cpu: 100m}}}]
- <<: *pod
  metadata: {name: claiming}
  spec:
    <<: *plain
    resourceClaims: [{name: gpu, resourceClaimTemplateName: gpus}]
    containers:
      - {<<: *container, resources: {claims: [{name: gpu}], limits: {example.com/gpu: "1"}}}
  status: {resourceClaimStatuses: [{name: gpu, resourceClaimName: gpu-1}]}
- <<: *pod
  metadata: {name: sidecar}
  spec:
    <<: *plain
    restartPolicy: Never
    initContainers:
      - {name: first, image: "busybox:1"}
      - {name: side, image: "envoy:1", restartPolicy: Always, readinessProbe: {grpc: {port: 90}}}
- <<: *pod
  metadata: {name: gated, labels: {app: a}}
  spec:
    <<: *plain
    schedulingGates: [{name: example.com/gate}]
    nodeSelector: {disk: ssd}
    tolerations: [{key: a, operator: Equal, value: b, effect: NoExecute, tolerationSeconds: 7}]
    affinity:
      nodeAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
          nodeSelectorTerms:
            - matchExpressions: [{key: zone, operator: In, values: [a]}]
              matchFields: [{key: metadata.name, operator: In, values: [node]}]
- <<: *pod
  metadata: {name: spread, labels: {app: a, abc: b}}
  spec:
    <<: *plain
    topologySpreadConstraints:
      - {maxSkew: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule, labelSelector: &selector {matchLabels: {app: a}}}
    affinity:
      podAntiAffinity:
        requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: host, labelSelector: *selector}]
- <<: *pod
  metadata: {name: confined}
  spec:
    <<: *plain
    os: {name: linux}
    hostUsers: false
    securityContext: {runAsUser: 1000, seccompProfile: {type: Localhost, localhostProfile: a.json}}
    containers:
      - <<: *container
        lifecycle: {preStop: {sleep: {seconds: 1}}}
        securityContext:
          allowPrivilegeEscalation: false
          appArmorProfile: {type: Localhost, localhostProfile: a}
- <<: *pod
  metadata: {name: windows}
  spec:
    <<: *plain
    os: {name: windows}
    hostNetwork: true
    dnsPolicy: None
    dnsConfig: {nameservers: [192.0.2.53], searches: [example.com]}
    securityContext: {windowsOptions: {hostProcess: true, runAsUserName: user}}
    containers: [{<<: *container, ports: [{containerPort: 80}], securityContext: {runAsNonRoot: true}}]
- <<: *pod
  metadata: {name: running}
  spec: {<<: *plain, nodeName: absent}
  status:
    phase: Running
    podIP: 192.0.2.1
    podIPs: [{ip: 192.0.2.1}]
    hostIP: 192.0.2.2
    hostIPs: [{ip: 192.0.2.2}]
    conditions: [{type: Ready, status: "True"}]
    containerStatuses:
      - {name: c, image: "nginx:1", imageID: a, ready: true, restartCount: 0, state: {running: {}}}
- <<: *pod
  metadata: {name: recent} # the oldest releases refuse it
  spec:
    <<: *plain
    volumes: [{name: v, emptyDir: {}}]
    containers:
      - <<: *container
        restartPolicy: Never
        restartPolicyRules: [{action: Restart, exitCodes: {operator: In, values: [42]}}]
        env: [{name: A, valueFrom: {fileKeyRef: {volumeName: v, path: a.env, key: A}}}]
- apiVersion: v1
  kind: PodTemplate
  metadata: {name: template}
  template: &template {metadata: {labels: {app: a}}, spec: {containers: [*container]}}
- apiVersion: v1
  kind: ReplicationController
  metadata: {name: controller}
  spec: {replicas: 2, selector: {app: a}, template: *template}
  status: {replicas: 2, readyReplicas: 1}
- &service
  apiVersion: v1
  kind: Service
  metadata: {name: plain}
  spec: {selector: {app: a}, ports: [&port {name: http, port: 80}]}
- <<: *service
  metadata: {name: balanced}
  spec: {type: LoadBalancer, externalTrafficPolicy: Local, loadBalancerSourceRanges: [192.0.2.0/24], ports: [*port]}
  status: {loadBalancer: {ingress: [{ip: 192.0.2.1}]}}
- <<: *service
  metadata: {name: sticky}
  spec:
    type: NodePort
    sessionAffinity: ClientIP
    sessionAffinityConfig: {clientIP: {timeoutSeconds: 60}}
    ports: [*port, {name: dns, port: 53, protocol: UDP, targetPort: dns}]
- {<<: *service, metadata: {name: headless}, spec: {clusterIP: None, ipFamilyPolicy: PreferDualStack}}
- {<<: *service, metadata: {name: external}, spec: {type: ExternalName, externalName: a.example.invalid}}
- {apiVersion: v1, kind: ConfigMap, metadata: {name: plain}, data: {a: b}, binaryData: {c: YQ==}}
- {apiVersion: v1, kind: ConfigMap, metadata: {name: frozen}, data: {a: b}, immutable: true}
- &secret {apiVersion: v1, kind: Secret, metadata: {name: plain}, data: {a: YQ==}}
- {<<: *secret, metadata: {name: frozen}, immutable: true}
- {<<: *secret, metadata: {name: tls}, type: kubernetes.io/tls, data: {tls.crt: YQ==, tls.key: YQ==}}
- {<<: *secret, metadata: {name: registry}, type: kubernetes.io/dockerconfigjson, data: {.dockerconfigjson: e30=}}
- {<<: *secret, metadata: {name: basic}, type: kubernetes.io/basic-auth, data: {username: YQ==}}
- {<<: *secret, metadata: {name: ssh}, type: kubernetes.io/ssh-auth, data: {ssh-privatekey: YQ==}}
- <<: *secret
  metadata: {name: token, annotations: {kubernetes.io/service-account.name: default}}
  type: kubernetes.io/service-account-token
- {apiVersion: v1, kind: ServiceAccount, metadata: {name: account}, secrets: [{name: a}]}
- {apiVersion: v1, kind: Namespace, metadata: {name: space}, spec: {finalizers: [kubernetes]}, status: {phase: Active}}
- apiVersion: v1
  kind: Node
  metadata: {name: node}
  spec: {podCIDR: 192.0.2.0/24, podCIDRs: [192.0.2.0/24], providerID: "a://b", taints: [{key: a, effect: NoSchedule}]}
  status: {capacity: {cpu: "2", pods: "10"}, conditions: [{type: Ready, status: "True"}]}
- {apiVersion: v1, kind: Node, metadata: {name: bare}}
- apiVersion: v1
  kind: Endpoints
  metadata: {name: endpoints}
  subsets: [{addresses: [{ip: 192.0.2.1}], ports: [{name: http, port: 80}]}]
- &event
  apiVersion: v1
  kind: Event
  metadata: {name: old}
  involvedObject: {kind: Pod, name: a, namespace: fidelity}
  reason: Started
- <<: *event
  metadata: {name: new}
  eventTime: "2020-01-02T03:04:05.000006Z"
  action: Start
  reportingComponent: example.com/a
  reportingInstance: a
- apiVersion: v1
  kind: LimitRange
  metadata: {name: containers, namespace: limited}
  spec:
    limits:
      - {type: Container, min: {cpu: 100m}, max: {cpu: "2"}, default: {cpu: "1"}, maxLimitRequestRatio: {cpu: "4"}}
- apiVersion: v1
  kind: LimitRange
  metadata: {name: claims, namespace: limited}
  spec: {limits: [{type: PersistentVolumeClaim, max: {storage: 1Gi}}, {type: Pod, max: {memory: 1Gi}}]}
- apiVersion: v1
  kind: ResourceQuota
  metadata: {name: quota, namespace: limited}
  spec:
    hard: {pods: "2"}
    scopes: [NotTerminating]
    scopeSelector: {matchExpressions: [{scopeName: PriorityClass, operator: In, values: [a]}]}
  status: {hard: {pods: "2"}, used: {pods: "1"}}
- &claim
  apiVersion: v1
  kind: PersistentVolumeClaim
  metadata: {name: pending}
  spec: &claimed {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
- <<: *claim
  metadata: {name: bound}
  spec: {<<: *claimed, volumeName: volume, storageClassName: growing}
  status: {phase: Bound, capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce]}
- &volume
  apiVersion: v1
  kind: PersistentVolume
  metadata: {name: path}
  spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, hostPath: {path: /a}}
  status: {phase: Available}
- <<: *volume
  metadata: {name: local}
  spec:
    accessModes: [ReadWriteOnce]
    capacity: {storage: 1Gi}
    local: {path: /a}
    nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: a, operator: Exists}]}]}}
# The bodies of subresources. They take the name of the object that they are sent to.
- {apiVersion: v1, kind: Binding, metadata: {name: absent}, target: {kind: Node, name: absent}}
- {apiVersion: policy/v1, kind: Eviction, metadata: {name: absent}}
- {apiVersion: autoscaling/v1, kind: Scale, metadata: {name: absent}, spec: {replicas: 3}}
- {apiVersion: authentication.k8s.io/v1, kind: TokenRequest, metadata: {name: absent}, spec: {audiences: [a], expirationSeconds: 3600}}
