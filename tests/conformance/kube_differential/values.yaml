# What OpenAPI does not say about valid values.

# By "Type.field", the first pattern that matches: a valid string, then others that are worth trying.
strings:
  'JSONSchemaProps\.type|ColumnDefinition\.type': [string, integer, number, boolean, object, array, date, "null"]
  'JSONSchemaProps\.pattern': ["^a+$", "(", "(?=a)", '\pL']
  '\.format$': [date-time, int32, byte, password]
  'list-type$': [atomic, set, map]
  'map-type$': [atomic, granular]
  'ValidationRule\.rule$': ["true", self == oldSelf, self.absent == 1, "1", self.size() > 0, "1 +"]
  '(message|value)Expression$': ["'a'", "1", "null", "'a' +"]
  '\.expression$': ["true", "1", "1 +", absent.a, object.a == 1, params.a == 1, "'a'.absent()", " "]
  'ValidationRule\.fieldPath|jsonPath$|(Replicas|Selector)Path$': [.spec.color, .status.a, .replicas, spec, ".spec[0]"]
  'ObjectFieldSelector\.fieldPath': [metadata.name, "metadata.labels['a']", metadata.labels, spec.nodeName, status.podIPs, spec.host]
  'ResourceFieldSelector\.resource': [limits.cpu, requests.memory, limits.hugepages-2Mi, limits.storage]
  'ContainerName$|containerName$|ContainerStatus\.name': [c]
  'ResizePolicy\.resourceName|Resources\.name$': [memory, cpu, storage]
  'ResizePolicy\.restartPolicy': [RestartContainer, NotRequired]
  'Container\.restartPolicy': [Always, Never, OnFailure]
  'ServiceSpec\.clusterIPs?$': [10.0.0.77, None, 192.0.2.1, "2001:db8::1", 10.0.0.077]
  '(?i:cidrs?)$|SourceRanges$|\.except$|NetworkDeviceData\.ips': [192.0.2.0/24, "2001:db8::/64", 192.0.2.1/24, 192.0.2.1, 192.0.02.0/24]
  '\.ip$|IPs?$|\.nameservers$|Endpoint\.addresses': [192.0.2.7, "2001:db8::7", 0.0.0.0, 127.0.0.1, 192.0.02.7, "::ffff:192.0.2.7", "2001:DB8:0::7"]
  '\.ipv6$': ["2001:db8::7", 192.0.2.7, "::ffff:192.0.2.7"]
  '\.url$': ["https://a.example.invalid/b", "http://a.example.invalid", "https://u@a.example.invalid", "https://a.example.invalid?b#c", /b]
  '(KeyToPath|VolumeFile|Projection|FileKeySelector)\.\w*[pP]ath$|subPath|\.directory$': [a/b, /a, ../a, ..a, a/../b]
  '(?i:path)$|workingDir$|nonResourceURLs$': [/a/b, a, /, /a/../b, /a//b, "/a/*", "*"]
  '\.image$|\.reference$': ["busybox:2", busybox, "busybox:latest", " busybox", "ko://a", "a.example.invalid:5000/b"]
  '\.hosts?$|\.searches$|externalName$|hostnameOverride$|formats\.hostname': [a.example.invalid, "*.example.invalid", 192.0.2.1, a.example.invalid., a_b.example]
  'signerName$': [example.com/signer, kubernetes.io/kube-apiserver-client, kubernetes.io/legacy-unknown, example/a]
  '\.driver(Name)?$|\.attacher$|\.apiGroups?$|\.group$': [a.example.com, "*", A.example.com]
  '\.finalizers$|managedBy$|Class$|\.controller$|Attribute$|ResourceName$|PortStatus\.error|Responder\.name|DerivedAttribute\.name': [example.com/a, kubernetes, orphan, kubernetes.io/a]
  '\.apiVersions?$|ReviewVersions$': [v1, apps/v1, a/b/c, "*", v1beta1]
  '\.verbs?$|\.resources$': [get, "*", "*/*", pods/log]
  'Condition\.status$|Pattern\.status$': ["True", "False", Unknown]
  'JobCondition\.type': [Suspended, Complete, Failed, FailureTarget, SuccessCriteriaMet]
  'RequestCondition\.type': [Failed, Approved, Denied]
  'Condition\.(type|reason)$': [Ready, example.com/Ready]
  'Subject\.kind': [User, Group, ServiceAccount]
  'RoleRef\.kind': [ClusterRole, Role]
  'Selector(Requirement)?\.operator': [In, NotIn, Exists, DoesNotExist, Gt]
  'Secret\.type': [Opaque, kubernetes.io/tls, kubernetes.io/dockercfg, bootstrap.kubernetes.io/token]
  'LimitRangeItem\.type': [Container, Pod, PersistentVolumeClaim, example.com/a]
  'MetricTarget\.type': [AverageValue, Value, Utilization]
  'HPAScalingPolicy\.type': [Percent, Pods]
  'selectPolicy$': [Max, Min, Disabled]
  'Event\.type': [Warning, Normal]
  'Spec\.scope$|Reference\.scope$|Operations\.scope$': [Cluster, Namespaced, Namespace, "*"]
  'trafficDistribution$': [PreferClose, PreferSameZone, PreferSameNode]
  'seLinuxChangePolicy$': [Recursive, MountOption]
  'recursiveReadOnly$': [Disabled, IfPossible, Enabled]
  'volumeLifecycleModes$': [Persistent, Ephemeral]
  'fsGroupPolicy$': [File, None, ReadWriteOnceWithFSType]
  'DistinguisherMethod\.type': [ByUser, ByNamespace]
  'PodOS\.name': [linux, windows]
  'Capabilities\.': [NET_ADMIN, CAP_SYS_ADMIN, ALL]
  'Sysctl\.name': [kernel.shm_rmid_forced, net/ipv4/tcp_syncookies]
  '\.medium$': [Memory, HugePages, HugePages-2Mi]
  '\.keyType$': [ED25519, RSA3072]
  '\.schedule$': ["*/5 * * * *", "@hourly", "@every 1h", "TZ=UTC 0 3 * * *", 60 * * * *, "* * * * * *", "0 0 ? JAN MON-FRI"]
  'timeZone$': [Europe/Berlin, Local, Mars/Olympus]
  'Indexes$': ["0,2-3", "2,1", "9", 1-1]
  'priorityClassName$': [system-node-critical]
  'serviceAccount(Name)?$': [default]
  '\.iqn$|initiatorName$': ["iqn.2020-01.com.example:a", eui.0123456789abcdef]
  'DeviceAttribute\.versions?$': [1.2.3, v1.2.3, "1.2"]
  'shareID$': [00000000-0000-1000-8000-00000000000a]
  'hardwareAddress$': ["02:00:00:00:00:01", 02-00-00-00-00-01, 0200.0000.0001]
  'generateName$': [generated-, Generated-]
  'ObjectMeta\.resourceVersion|Preconditions\.resourceVersion': ["1"]
  'propagationPolicy$': [Background, Foreground, Orphan]
  'DeleteOptions\.dryRun': [All]
  '\.certificate$|caBundle$': [$CERTIFICATE]
  '\.date$': ["2020-01-02", "2020-02-30"]
  '\.duration$': [1h, 1d, "0", 3 hours, 1.5s]
  '\.email$': [a@example.com, "A <a@example.com>", a@]
  '\.memory$': [1Gi, 3Gi]

# The same for integers.
integers:
  '(?i:nodePort)$': [30007, 29999, 32768]
  '(?i:port)$|BackendPort\.number': [8081, 65535, 65536]
  '(?i:mode)$': [256, 511, 512]
  '(?i:expirationSeconds)$': [7200, 599, 600, 4294967297]
  'weight$|Percent$': [50, 100, 101]
  'progressDeadlineSeconds$|PeriodSeconds$': [60, 9]
  'PriorityClass\.value': [1000, 1000000000, 1000000001]

# The same for the keys of maps.
keys:
  '\.(limits|requests|overhead|podFixed|min|max|default|defaultRequest|maxLimitRequestRatio|allocatable|allocatedResources|hard|used)$|(Status|Spec)\.capacity':
    [memory, cpu, storage, ephemeral-storage, hugepages-2Mi, example.com/gpu, pods, requests.cpu, count/pods, kubernetes.io/a, gpu]
  'ObjectMeta\.annotations':
    - example.com/b
    - Example.com/B
    - kubernetes.io/config.mirror
    - controller.kubernetes.io/pod-deletion-cost
    - container.apparmor.security.beta.kubernetes.io/c
    - seccomp.security.alpha.kubernetes.io/pod
    - scheduler.alpha.kubernetes.io/tolerations
    - service.beta.kubernetes.io/load-balancer-source-ranges
    - kubernetes.io/ingress.class
    - kubectl.kubernetes.io/last-applied-configuration
  'ObjectMeta\.labels': [example.com/b, Example.com/b, pod-security.kubernetes.io/enforce, kubernetes.io/metadata.name]
  '\.(data|stringData|binaryData)$': [abc, .a, .., a/b, a]

# Valid values of the types that are not valid with their required fields alone.
samples:
  AppArmorProfile: {type: RuntimeDefault}
  AggregationRule: {clusterRoleSelectors: [{matchLabels: {a: b}}]}
  AzureDiskVolumeSource: {diskName: a, diskURI: "https://a.example.invalid/a.vhd"}
  CapacityRequestPolicy: {default: "1"}
  ClusterTrustBundleProjection: {name: a, path: a}
  ConfigMapEnvSource: &named {name: a}
  ConfigMapKeySelector: &key {name: a, key: a}
  ConfigMapProjection: *named
  ConfigMapVolumeSource: *named
  ContainerRestartRule: {action: Restart, exitCodes: {operator: In, values: [1]}}
  DeviceAllocationConfiguration: {source: FromClaim, opaque: &opaque {driver: a.example.com, parameters: {a: b}}}
  DeviceAttribute: {int: 1}
  DeviceClaimConfiguration: {opaque: *opaque}
  DeviceClassConfiguration: {opaque: *opaque}
  DeviceConstraint: {matchAttribute: example.com/a}
  DeviceSelector: {cel: {expression: "true"}}
  DeviceToleration: &toleration {key: a, operator: Exists}
  DownwardAPIVolumeFile: {path: a, fieldRef: {fieldPath: metadata.name}}
  EnvFromSource: {configMapRef: *named}
  EnvVarSource: {secretKeyRef: *key}
  EphemeralContainer: &container {name: other, image: "busybox:1"}
  Container: *container
  EphemeralVolumeSource:
    volumeClaimTemplate: {spec: &claim {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
  EventSeries: {count: 2, lastObservedTime: "2020-01-02T03:04:06.000000Z"}
  ExecAction: {command: ["true"]}
  FCVolumeSource: {targetWWNs: [a], lun: 1}
  FieldSelectorAttributes: {rawSelector: a=b}
  FieldSelectorRequirement: &requirement {key: a, operator: In, values: [b]}
  FlockerVolumeSource: {datasetName: a}
  HPAScalingRules: {policies: [{type: Pods, value: 1, periodSeconds: 60}]}
  ImageVolumeSource: {reference: "busybox:1"}
  IngressBackend: {service: {name: a, port: {name: http}}}
  IngressServiceBackend: {name: a, port: {name: http}}
  JSONSchemaProps: {type: string}
  LabelSelector: {matchLabels: {app: a}}
  LabelSelectorAttributes: {rawSelector: a=b}
  LabelSelectorRequirement: *requirement
  LifecycleHandler: &handler {exec: {command: ["true"]}}
  LocalObjectReference: *named
  ManagedFieldsEntry: {manager: earlier, operation: Update, apiVersion: v1, fieldsType: FieldsV1, fieldsV1: {"f:metadata": {"f:labels": {}}}}
  NamedRuleWithOperations: {apiGroups: [a], apiVersions: [v1], operations: [CREATE], resources: [a]}
  NodeConfigSource: {configMap: {name: a, namespace: a, kubeletConfigKey: a}}
  NodeSelectorRequirement: *requirement
  NodeSelectorTerm: {matchExpressions: [*requirement]}
  ObjectReference: &reference {name: a, namespace: fidelity}
  ParamKind: {apiVersion: v1, kind: ConfigMap}
  PersistentVolumeClaimSpec: *claim
  PersistentVolumeSpec: {accessModes: [ReadWriteOnce], csi: {driver: a.example.com, volumeHandle: a}}
  PodCertificateProjection: {signerName: example.com/signer, keyType: ED25519, credentialBundlePath: a}
  PodDNSConfigOption: {name: ndots, value: "2"}
  PodResourceClaim: {name: a, resourceClaimName: a}
  Probe: *handler
  QuobyteVolumeSource: {registry: "a.example.invalid:7861", volume: a}
  ResourceFieldSelector: {containerName: c, resource: limits.cpu}
  ScaleIOPersistentVolumeSource: {gateway: a, system: a, volumeName: a, secretRef: *reference}
  ScaleIOVolumeSource: {gateway: a, system: a, volumeName: a, secretRef: *named}
  SeccompProfile: {type: RuntimeDefault}
  SecretEnvSource: *named
  SecretKeySelector: *key
  SecretProjection: *named
  SecretReference: *reference
  SecretVolumeSource: {secretName: a}
  StorageOSPersistentVolumeSource: {volumeName: a}
  StorageOSVolumeSource: {volumeName: a}
  Toleration: *toleration
  TopologySelectorTerm: {matchLabelExpressions: [{key: a, values: [b]}]}
  TypedLocalObjectReference: &typed {apiGroup: snapshot.storage.k8s.io, kind: VolumeSnapshot, name: a}
  TypedObjectReference: *typed
  VolumeProjection: {secret: *named}
  WorkloadPodGroupResourceClaim: {name: a, resourceClaimName: a}

# The fields of a type that exclude each other, as a pattern.
unions:
  CapacityRequestPolicy: valid.*
  ClusterTrustBundleProjection: name|signerName
  Device: allNodes|nodeName|nodeSelector
  DeviceAttribute: .*
  DeviceConstraint: .*Attribute
  DeviceRequest: exactly|firstAvailable
  DownwardAPIVolumeFile: .*Ref
  EnvFromSource: .*Ref
  EnvVar: value.*
  EnvVarSource: .*
  FieldSelectorAttributes: .*
  FlockerVolumeSource: .*
  IngressBackend: .*
  LabelSelectorAttributes: .*
  LifecycleHandler: .*
  NetworkPolicyPeer: .*
  ParamRef: name|selector
  PersistentVolumeSpec: (?!accessModes|capacity|claimRef|mountOptions|nodeAffinity|persistentVolume|storageClass|volume).*
  PodDisruptionBudgetSpec: .*vailable
  PodResourceClaim: resourceClaim.*
  Probe: exec|grpc|httpGet|tcpSocket
  ResourceSliceSpec: allNodes|nodeName|nodeSelector|perDeviceNodeSelection
  SelfSubjectAccessReviewSpec: .*Attributes
  ServiceBackendPort: .*
  SubjectAccessReviewSpec: .*Attributes
  Volume: (?!name).*
  VolumeAttachmentSource: .*
  VolumeProjection: .*
  WebhookClientConfig: service|url
