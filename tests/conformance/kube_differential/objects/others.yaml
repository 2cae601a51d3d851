# Valid objects of the remaining built-in groups; see core.yaml. They are stored for a while, so
# webhooks, policies and flow schemas match no request, and name only Services that do not exist.
# $REQUEST, $STUB_REQUEST, $CERTIFICATE and $BUNDLE are replaced by the generator.
- apiVersion: admissionregistration.k8s.io/v1
  kind: ValidatingWebhookConfiguration
  metadata: {name: hook}
  webhooks: &webhooks
    - name: a.example.com
      admissionReviewVersions: [v1]
      sideEffects: None
      clientConfig: {service: &service {namespace: fidelity, name: absent}}
      rules: &rules [{apiGroups: [absent.example.com], apiVersions: [v1], operations: [CREATE], resources: [things]}]
- {apiVersion: admissionregistration.k8s.io/v1, kind: MutatingWebhookConfiguration, metadata: {name: hook}, webhooks: *webhooks}
- apiVersion: admissionregistration.k8s.io/v1
  kind: ValidatingAdmissionPolicy
  metadata: {name: policy}
  spec:
    matchConstraints: {resourceRules: *rules}
    validations: [{expression: "true"}]
- apiVersion: admissionregistration.k8s.io/v1
  kind: ValidatingAdmissionPolicyBinding
  metadata: {name: binding}
  spec: {policyName: absent, validationActions: [Deny], paramRef: &parameters {name: a, parameterNotFoundAction: Deny}}
- apiVersion: admissionregistration.k8s.io/v1
  kind: MutatingAdmissionPolicy
  metadata: {name: policy}
  spec:
    matchConstraints: {resourceRules: *rules}
    reinvocationPolicy: Never
    mutations:
      - {patchType: ApplyConfiguration, applyConfiguration: {expression: "Object{}"}}
      - {patchType: JSONPatch, jsonPatch: {expression: '[JSONPatch{op: "remove", path: "/a"}]'}}
- apiVersion: admissionregistration.k8s.io/v1
  kind: MutatingAdmissionPolicyBinding
  metadata: {name: binding}
  spec: {policyName: absent, paramRef: *parameters}
- apiVersion: apiregistration.k8s.io/v1
  kind: APIService
  metadata: {name: v1.remote.example.com}
  spec: {group: remote.example.com, version: v1, groupPriorityMinimum: 100, versionPriority: 10, service: *service}
- {apiVersion: authentication.k8s.io/v1, kind: TokenReview, spec: {token: few}}
- {apiVersion: authentication.k8s.io/v1, kind: SelfSubjectReview}
- apiVersion: authorization.k8s.io/v1
  kind: SubjectAccessReview
  spec: {user: few, resourceAttributes: &attributes {verb: get, resource: configmaps, namespace: fidelity}}
- {apiVersion: authorization.k8s.io/v1, kind: LocalSubjectAccessReview, spec: {user: few, resourceAttributes: *attributes}}
- {apiVersion: authorization.k8s.io/v1, kind: SelfSubjectAccessReview, spec: {nonResourceAttributes: {verb: get, path: /a}}}
- {apiVersion: authorization.k8s.io/v1, kind: SelfSubjectRulesReview, spec: {namespace: fidelity}}
- &request
  apiVersion: certificates.k8s.io/v1
  kind: CertificateSigningRequest
  metadata: {name: pending}
  spec: {request: $REQUEST, signerName: example.com/signer, usages: [client auth]}
- <<: *request
  metadata: {name: approved}
  status: {conditions: [{type: Approved, status: "True"}]}
- {apiVersion: certificates.k8s.io/v1, kind: ClusterTrustBundle, metadata: {name: bundle}, spec: {trustBundle: $BUNDLE}}
- apiVersion: certificates.k8s.io/v1
  kind: ClusterTrustBundle
  metadata: {name: "example.com:signer:a"}
  spec: {signerName: example.com/signer, trustBundle: $BUNDLE}
- apiVersion: certificates.k8s.io/v1
  kind: PodCertificateRequest
  metadata: {name: request}
  spec:
    signerName: example.com/signer
    podName: a
    podUID: u1
    serviceAccountName: default
    serviceAccountUID: u2
    nodeName: absent
    nodeUID: u3
    stubPKCS10Request: $STUB_REQUEST
  status: {conditions: [{type: Denied, status: "True", reason: Why, message: a, lastTransitionTime: "2020-01-02T03:04:05Z"}]}
- {apiVersion: coordination.k8s.io/v1, kind: Lease, metadata: {name: lease}, spec: {holderIdentity: a, leaseDurationSeconds: 15}}
- &slice
  apiVersion: discovery.k8s.io/v1
  kind: EndpointSlice
  metadata: {name: four}
  addressType: IPv4
  endpoints: [{addresses: [192.0.2.1]}]
  ports: [{name: http, port: 80}]
- {<<: *slice, metadata: {name: six}, addressType: IPv6, endpoints: [{addresses: ["2001:db8::1"]}]}
- {<<: *slice, metadata: {name: named}, addressType: FQDN, endpoints: [{addresses: [a.example.invalid]}]}
- apiVersion: events.k8s.io/v1
  kind: Event
  metadata: {name: event}
  eventTime: "2020-01-02T03:04:05.000006Z"
  regarding: {kind: Pod, name: a, namespace: fidelity}
  type: Normal
  action: Start
  reason: Started
  reportingController: example.com/a
  reportingInstance: a
- apiVersion: flowcontrol.apiserver.k8s.io/v1
  kind: FlowSchema
  metadata: {name: flow}
  spec:
    priorityLevelConfiguration: {name: global-default}
    rules:
      - subjects:
          - {kind: User, user: {name: nobody}}
          - {kind: Group, group: {name: nobody}}
          - {kind: ServiceAccount, serviceAccount: {namespace: fidelity, name: nobody}}
        resourceRules: [{verbs: [get], apiGroups: [""], resources: [pods], namespaces: [a]}]
        nonResourceRules: [{verbs: [get], nonResourceURLs: [/a]}]
- apiVersion: flowcontrol.apiserver.k8s.io/v1
  kind: PriorityLevelConfiguration
  metadata: {name: level}
  spec: {type: Limited, limited: {limitResponse: {type: Queue, queuing: {queues: 8, handSize: 2}}}}
- apiVersion: networking.k8s.io/v1
  kind: Ingress
  metadata: {name: ingress}
  spec:
    tls: [{hosts: [a.example.com], secretName: a}]
    rules:
      - host: a.example.com
        http: {paths: [{path: /a, pathType: Prefix, backend: {service: {name: a, port: {number: 80}}}}]}
  status: {loadBalancer: {ingress: [{ip: 192.0.2.1}]}}
- apiVersion: networking.k8s.io/v1
  kind: IngressClass
  metadata: {name: class}
  spec: {controller: example.com/a, parameters: {apiGroup: example.com, kind: A, name: a, scope: Namespace, namespace: a}}
- apiVersion: networking.k8s.io/v1
  kind: NetworkPolicy
  metadata: {name: policy}
  spec:
    podSelector: {matchLabels: {app: a}}
    ingress: [{from: [{ipBlock: {cidr: 192.0.0.0/16, except: [192.0.2.0/24]}}], ports: [{port: 80, endPort: 90}]}]
    egress: [{to: [{podSelector: {}}]}]
- apiVersion: networking.k8s.io/v1
  kind: IPAddress
  metadata: {name: 192.0.2.9}
  spec: {parentRef: {group: example.com, resource: things, name: a}}
- {apiVersion: networking.k8s.io/v1, kind: ServiceCIDR, metadata: {name: range}, spec: {cidrs: [198.51.100.0/24]}}
- {apiVersion: node.k8s.io/v1, kind: RuntimeClass, metadata: {name: runtime}, handler: runc}
- apiVersion: rbac.authorization.k8s.io/v1
  kind: Role
  metadata: {name: role}
  rules: [&rule {verbs: [get], apiGroups: [""], resources: [pods]}]
- {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: role}, rules: [*rule, {verbs: [get], nonResourceURLs: [/a]}]}
- apiVersion: rbac.authorization.k8s.io/v1
  kind: RoleBinding
  metadata: {name: binding}
  roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: absent}
  subjects: &subjects [{kind: ServiceAccount, name: nobody, namespace: fidelity}, {kind: User, name: nobody}]
- apiVersion: rbac.authorization.k8s.io/v1
  kind: ClusterRoleBinding
  metadata: {name: binding}
  roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: absent}
  subjects: *subjects
- apiVersion: resource.k8s.io/v1
  kind: DeviceClass
  metadata: {name: class}
  spec: {selectors: [{cel: {expression: device.driver == "a.example.com"}}]}
- apiVersion: resource.k8s.io/v1
  kind: DeviceTaintRule
  metadata: {name: rule}
  spec: {deviceSelector: {driver: a.example.com}, taint: {key: example.com/a, effect: NoSchedule}}
- apiVersion: resource.k8s.io/v1
  kind: ResourceClaim
  metadata: {name: exact}
  spec: &claim {devices: {requests: [{name: abc, exactly: {deviceClassName: class}}]}}
  status:
    allocation: {devices: {results: [{request: abc, driver: a.example.com, pool: a, device: a}]}}
    reservedFor: [{resource: pods, name: a, uid: u1}]
    devices: [{driver: a.example.com, pool: a, device: a}]
- apiVersion: resource.k8s.io/v1
  kind: ResourceClaim
  metadata: {name: alternatives}
  spec:
    devices:
      requests: [{name: abc, firstAvailable: [{name: a, deviceClassName: class}]}]
      constraints: [{requests: [abc/a], matchAttribute: example.com/a}]
- {apiVersion: resource.k8s.io/v1, kind: ResourceClaimTemplate, metadata: {name: template}, spec: {spec: *claim}}
- &devices
  apiVersion: resource.k8s.io/v1
  kind: ResourceSlice
  metadata: {name: devices}
  spec:
    driver: a.example.com
    pool: &pool {name: a, generation: 1, resourceSliceCount: 1}
    nodeName: absent
    devices: [{name: a, attributes: {model: {string: a}}, capacity: {memory: {value: 4Gi}}}]
- <<: *devices
  metadata: {name: shared}
  spec:
    driver: a.example.com
    pool: *pool
    perDeviceNodeSelection: true
    devices:
      - name: a
        nodeName: absent
        bindingConditions: [Attached]
        bindingFailureConditions: [Failed]
        allowMultipleAllocations: true
        capacity: {memory: {value: 4Gi, requestPolicy: {default: 1Gi, validRange: {min: 1Gi}}}}
- <<: *devices
  metadata: {name: counters}
  spec: {driver: a.example.com, pool: *pool, allNodes: true, sharedCounters: [{name: a, counters: {a: {value: "1"}}}]}
- {apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: priority}, value: 100}
- {apiVersion: storage.k8s.io/v1, kind: CSIDriver, metadata: {name: a.example.com}, spec: {tokenRequests: [{audience: a}]}}
- {apiVersion: storage.k8s.io/v1, kind: CSINode, metadata: {name: node}, spec: {drivers: [{name: a.example.com, nodeID: a}]}}
- {apiVersion: storage.k8s.io/v1, kind: CSIStorageCapacity, metadata: {name: capacity}, storageClassName: a, capacity: 1Gi}
- {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: class}, provisioner: example.com/a}
- apiVersion: storage.k8s.io/v1
  kind: VolumeAttachment
  metadata: {name: attachment}
  spec: {attacher: a.example.com, nodeName: absent, source: {persistentVolumeName: a}}
  status: {attached: true}
- {apiVersion: storage.k8s.io/v1, kind: VolumeAttributesClass, metadata: {name: class}, driverName: a.example.com, parameters: {a: b}}
- apiVersion: storagemigration.k8s.io/v1
  kind: StorageVersionMigration
  metadata: {name: migration}
  spec: {resource: {group: example.com, resource: things}}
