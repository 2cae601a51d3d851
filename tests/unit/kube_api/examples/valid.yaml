# Valid objects of the groups outside core, which use as many fields as fit together.
# A name begins with the resource. `version` picks one of several, and `status` is a valid update.
deployments:
  spec:
    replicas: 2
    minReadySeconds: 5
    revisionHistoryLimit: 3
    progressDeadlineSeconds: 60
    selector: {matchLabels: {a: b}, matchExpressions: [{key: a, operator: In, values: [b]}]}
    strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 0, maxUnavailable: 10%}}
    template: &forever {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}
  status: {observedGeneration: 1, replicas: 2, updatedReplicas: 2, readyReplicas: 1, availableReplicas: 1,
    unavailableReplicas: 1, terminatingReplicas: 1, collisionCount: 1}
replicasets:
  spec: {replicas: 2, minReadySeconds: 5, selector: {matchLabels: {a: b}}, template: *forever}
  status: {replicas: 2, fullyLabeledReplicas: 2, readyReplicas: 1, availableReplicas: 1, terminatingReplicas: 1}
daemonsets:
  spec:
    selector: {matchLabels: {a: b}}
    revisionHistoryLimit: 3
    updateStrategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 10%, maxUnavailable: 0}}
    template: *forever
  status: {currentNumberScheduled: 1, numberMisscheduled: 0, desiredNumberScheduled: 1, numberReady: 1, collisionCount: 1}
statefulsets:
  spec:
    replicas: 2
    serviceName: s
    podManagementPolicy: Parallel
    revisionHistoryLimit: 3
    ordinals: {start: 1}
    selector: {matchLabels: {a: b}}
    updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 1, maxUnavailable: 2}}
    persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete}
    volumeClaimTemplates:
    - {metadata: {name: v}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
    template:
      metadata: {labels: {a: b}}
      spec: {containers: [{name: c, image: i, volumeMounts: [{name: v, mountPath: /v}]}]}
  status: {replicas: 2, readyReplicas: 1, currentReplicas: 1, updatedReplicas: 1, availableReplicas: 1, collisionCount: 1}
controllerrevisions: {revision: 1, data: {a: b}}
jobs:
  spec:
    completions: 2
    parallelism: 1
    activeDeadlineSeconds: 5
    ttlSecondsAfterFinished: 5
    template: &once {metadata: {labels: {a: b}}, spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}
  status:
    startTime: "2026-01-01T00:00:00Z"
    completionTime: "2026-01-02T00:00:00Z"
    succeeded: 2
    failed: 1
    active: 0
    ready: 0
    terminating: 0
    conditions: [{type: SuccessCriteriaMet, status: "True"}, {type: Complete, status: "True"}]
jobs-indexed:
  spec:
    completionMode: Indexed
    completions: 9
    parallelism: 2
    backoffLimitPerIndex: 1
    maxFailedIndexes: 3
    managedBy: example.com/jobs
    manualSelector: true
    selector: {matchLabels: {a: b}}
    podReplacementPolicy: Failed
    podFailurePolicy:
      rules:
      - {action: FailIndex, onExitCodes: {containerName: c, operator: In, values: [1, 2]}}
      - {action: Ignore, onPodConditions: [{type: DisruptionTarget, status: "True"}]}
    successPolicy: {rules: [{succeededIndexes: "0,2-4", succeededCount: 2}]}
    template: *once
  status:
    startTime: "2026-01-01T00:00:00Z"
    active: 1
    completedIndexes: 0,2-3
    failedIndexes: "5"
    uncountedTerminatedPods: {succeeded: [u], failed: [v]}
    conditions: [{type: FailureTarget, status: "True"}]
jobs-suspended:
  spec:
    suspend: true
    template:
      metadata: {annotations: {a: b}}
      spec:
        restartPolicy: OnFailure
        nodeSelector: {a: b}
        containers: [{name: c, image: i, resources: {limits: {cpu: "1"}}}]
cronjobs:
  spec:
    schedule: "* * * * *"
    timeZone: Etc/UTC
    concurrencyPolicy: Forbid
    startingDeadlineSeconds: 5
    failedJobsHistoryLimit: 2
    jobTemplate:
      spec:
        manualSelector: false
        podFailurePolicy: {rules: [{action: Ignore, onPodConditions: [{type: A, status: "True"}]}]}
        template: *once
horizontalpodautoscalers:
  spec:
    scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: d}
    minReplicas: 2
    maxReplicas: 3
    metrics:
    - {type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 5}}}
    - {type: ContainerResource, containerResource: {name: cpu, container: c, target: {type: AverageValue, averageValue: "1"}}}
    - {type: Pods, pods: {metric: {name: m}, target: {type: AverageValue, averageValue: "1"}}}
    - {type: Object, object: {describedObject: {apiVersion: v1, kind: A, name: a}, metric: {name: m}, target: {type: Value, value: "1"}}}
    - {type: External, external: {metric: {name: m}, target: {type: Value, value: "1"}}}
    behavior:
      scaleUp: {stabilizationWindowSeconds: 5, selectPolicy: Min, tolerance: "1", policies: [{type: Pods, value: 1, periodSeconds: 5}]}
  status: {currentReplicas: 1, desiredReplicas: 1}
horizontalpodautoscalers-v1:
  version: v1
  spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: d}, maxReplicas: 3, targetCPUUtilizationPercentage: 5}
poddisruptionbudgets:
  spec: {minAvailable: 10%, selector: {matchLabels: {a: b}}, unhealthyPodEvictionPolicy: AlwaysAllow}
  status:
    disruptionsAllowed: 1
    expectedPods: 1
    conditions: &conditions
    - {type: A, status: "True", reason: R, observedGeneration: 1, lastTransitionTime: "2026-01-01T00:00:00Z"}
priorityclasses: {value: 5, preemptionPolicy: Never}
networkpolicies:
  spec:
    podSelector: {matchLabels: {a: b}}
    policyTypes: [Ingress, Egress]
    ingress:
    - ports: [{protocol: UDP, port: 5, endPort: 6}, {port: web}]
      from: [{ipBlock: {cidr: 10.0.0.0/8, except: [10.1.0.0/16]}}]
    egress: [{to: [{namespaceSelector: {matchLabels: {a: b}}}]}]
ingresses:
  spec:
    ingressClassName: c
    defaultBackend: {resource: {apiGroup: a.io, kind: A, name: a}}
    tls: [{hosts: ["*.a.io"], secretName: s}]
    rules:
    - host: a.io
      http:
        paths:
        - {path: /a, pathType: Prefix, backend: {service: {name: s, port: {number: 5}}}}
        - {path: /b, pathType: ImplementationSpecific, backend: {service: {name: s, port: {name: web}}}}
  status: {loadBalancer: {ingress: [{ip: 10.1.1.1, hostname: a.io}]}}
ingressclasses:
  spec: {controller: a.io/c, parameters: {apiGroup: a.io, kind: A, name: a, scope: Namespace, namespace: ns}}
ipaddresses:
  metadata: {name: 10.9.9.9}
  spec: {parentRef: {group: a.io, resource: as, namespace: ns, name: a}}
servicecidrs:
  spec: {cidrs: [10.8.0.0/24, "fd00::/112"]}
  status: {conditions: *conditions}
endpointslices:
  addressType: IPv4
  ports: [{name: web, protocol: UDP, port: 5, appProtocol: a.io/p}]
  endpoints:
  - {addresses: [10.1.1.1], hostname: h, nodeName: node, deprecatedTopology: {a: b}, hints: {forZones: [{name: z}], forNodes: [{name: node}]}}
endpointslices-v6: {addressType: IPv6, endpoints: [{addresses: ["fd00::1"]}]}
endpointslices-names: {addressType: FQDN, endpoints: [{addresses: [a.io]}]}
storageclasses:
  provisioner: a.io/p
  parameters: {a: b}
  reclaimPolicy: Retain
  volumeBindingMode: WaitForFirstConsumer
  allowedTopologies: [{matchLabelExpressions: [{key: a, values: [b]}]}]
volumeattributesclasses: {driverName: a.io, parameters: {a: b}}
volumeattachments:
  spec: {attacher: a.io, nodeName: node, source: {persistentVolumeName: v}}
  status: {attached: true, attachError: {message: m, errorCode: 1}}
volumeattachments-inline:
  spec:
    attacher: a.io
    nodeName: node
    source: {inlineVolumeSpec: {accessModes: [ReadWriteOnce], csi: {driver: a.io, volumeHandle: h}}}
csinodes:
  spec: {drivers: [{name: a.io, nodeID: id, topologyKeys: [a], allocatable: {count: 1}}]}
csidrivers:
  spec:
    attachRequired: false
    fsGroupPolicy: File
    volumeLifecycleModes: [Ephemeral]
    nodeAllocatableUpdatePeriodSeconds: 10
    serviceAccountTokenInSecrets: true
    tokenRequests: [{audience: a, expirationSeconds: 600}]
csistoragecapacities: {storageClassName: c, capacity: "1", nodeTopology: {matchLabels: {a: b}}}
roles: {rules: [{verbs: [get], apiGroups: [""], resources: [pods]}]}
clusterroles:
  rules: [{verbs: [get], nonResourceURLs: [/a]}]
  aggregationRule: {clusterRoleSelectors: [{matchLabels: {a: b}}]}
rolebindings:
  roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: r}
  subjects: [{kind: User, apiGroup: rbac.authorization.k8s.io, name: u}]
clusterrolebindings:
  roleRef: {kind: ClusterRole, name: r}
  subjects: [{kind: ServiceAccount, apiGroup: "", name: s, namespace: ns}]
leases:
  spec: {leaseDurationSeconds: 5, leaseTransitions: 1, strategy: OldestEmulationVersion}
runtimeclasses:
  handler: h
  overhead: {podFixed: {cpu: "1"}}
  scheduling: {nodeSelector: {a: b}, tolerations: [{key: a, operator: Equal, value: b, effect: NoSchedule}]}
mutatingwebhookconfigurations:
  webhooks:
  - name: a.b.io
    clientConfig: {service: {namespace: ns, name: s, path: /a, port: 5}}
    rules: [&rule {operations: [CREATE], apiGroups: [a.io], apiVersions: ["*"], resources: [as/*, "*"], scope: Cluster}]
    failurePolicy: Ignore
    matchPolicy: Exact
    reinvocationPolicy: IfNeeded
    sideEffects: None
    timeoutSeconds: 5
    admissionReviewVersions: [v1]
    objectSelector: {matchLabels: {a: b}}
    matchConditions: [{name: c, expression: "false"}]
validatingwebhookconfigurations:
  webhooks: [{name: a.b.io, clientConfig: {url: "https://127.0.0.1:1/a"}, sideEffects: None, admissionReviewVersions: [v1]}]
validatingadmissionpolicies:
  spec:
    failurePolicy: Ignore
    paramKind: {apiVersion: a.io/v1, kind: A}
    matchConstraints:
      matchPolicy: Exact
      resourceRules: [{operations: [CREATE], apiGroups: [a.io], apiVersions: [v1], resources: [as], resourceNames: [a]}]
    variables: [{name: v, expression: "1"}]
    validations: [{expression: "true", message: m, messageExpression: "'m'", reason: Invalid}]
    auditAnnotations: [{key: k, valueExpression: "'v'"}]
  status: {typeChecking: {expressionWarnings: [{fieldRef: spec.a, warning: w}]}}
validatingadmissionpolicybindings:
  spec: {policyName: p, validationActions: [Deny], paramRef: {name: a, parameterNotFoundAction: Allow}}
mutatingadmissionpolicies:
  spec:
    reinvocationPolicy: Never
    matchConstraints: {resourceRules: [{operations: [CREATE], apiGroups: [a.io], apiVersions: [v1], resources: [as]}]}
    mutations:
    - {patchType: ApplyConfiguration, applyConfiguration: {expression: "Object{}"}}
    - {patchType: JSONPatch, jsonPatch: {expression: "[JSONPatch{op: 'remove', path: '/a'}]"}}
mutatingadmissionpolicybindings:
  spec:
    policyName: p
    paramRef: {selector: {matchLabels: {a: b}}, parameterNotFoundAction: Deny}
    matchResources: {resourceRules: [{operations: [UPDATE], apiGroups: [a.io], apiVersions: [v1], resources: [as]}]}
flowschemas:
  spec:
    matchingPrecedence: 5
    priorityLevelConfiguration: {name: p}
    distinguisherMethod: {type: ByUser}
    rules:
    - subjects: [{kind: ServiceAccount, serviceAccount: {namespace: ns, name: s}}, {kind: User, user: {name: u}}]
      resourceRules: [{verbs: [get], apiGroups: ["*"], resources: [as], namespaces: [ns]}]
      nonResourceRules: [{verbs: ["*"], nonResourceURLs: [/a/*]}]
  status: {conditions: [{type: A, status: "True"}]}
prioritylevelconfigurations:
  spec:
    type: Limited
    limited:
      nominalConcurrencyShares: 5
      lendablePercent: 5
      borrowingLimitPercent: 5
      limitResponse: {type: Queue, queuing: {queues: 8, handSize: 2, queueLengthLimit: 5}}
apiservices:
  metadata: {name: v1.a.io}
  spec: {group: a.io, version: v1, groupPriorityMinimum: 5, versionPriority: 5, insecureSkipTLSVerify: true,
    service: {namespace: ns, name: s, port: 5}}
  status: {conditions: [{type: A, status: "True"}]}
deviceclasses:
  spec:
    extendedResourceName: a.io/gpu
    selectors: [{cel: {expression: "device.driver == 'a.io'"}}]
    config: [{opaque: {driver: a.io, parameters: {a: b}}}]
resourceclaims:
  spec:
    devices:
      requests:
      - name: r
        exactly:
          deviceClassName: c
          allocationMode: ExactCount
          count: 2
          adminAccess: false
          tolerations: [{key: a, operator: Equal, value: b, effect: NoSchedule}]
      - {name: s, firstAvailable: [{name: t, deviceClassName: c, allocationMode: All}]}
      constraints: [{requests: [s/t], matchAttribute: a.io/numa}, {distinctAttribute: a.io/id}]
      config: [{requests: [r], opaque: {driver: a.io, parameters: {a: b}}}]
  status:
    allocation:
      devices:
        results:
        - {request: r, driver: a.io, pool: p/q, device: d, adminAccess: false, bindingConditions: [A], bindingFailureConditions: [B]}
        - {request: s/t, driver: a.io, pool: p, device: e, shareID: 00000000-0000-0000-0000-00000000000a}
        config: [{source: FromClass, opaque: {driver: a.io, parameters: {a: b}}}]
      nodeSelector: &node {nodeSelectorTerms: [{matchFields: [{key: metadata.name, operator: In, values: [node]}]}]}
    reservedFor: [{resource: pods, name: p, uid: u}]
    devices: [{driver: a.io, pool: p/q, device: d, data: {a: b}, networkData: {interfaceName: eth0, ips: [10.1.1.1/24]}}]
resourceclaimtemplates:
  spec:
    metadata: {labels: {a: b}, name: ""}
    spec: {devices: {requests: [{name: r, exactly: {deviceClassName: c, adminAccess: false}}]}}
resourceslices:
  spec:
    driver: a.io
    nodeName: node
    pool: {name: p, generation: 1, resourceSliceCount: 1}
    devices:
    - name: d
      allowMultipleAllocations: true
      attributes: {a.io/s: {string: s}, v: {version: 1.0.0}}
      capacity:
        memory: {value: "8", requestPolicy: {default: "2", validRange: {min: "2", max: "6", step: "2"}}}
        cores: {value: "8", requestPolicy: {default: "2", validValues: ["2", "4"]}}
      taints: [{key: a, value: b, effect: NoSchedule}]
      consumesCounters: [{counterSet: c, counters: {a: {value: "1"}}}]
resourceslices-by-device:
  spec:
    driver: a.io
    perDeviceNodeSelection: true
    pool: {name: p, resourceSliceCount: 1}
    devices: [{name: d, allNodes: true}, {name: e, nodeName: node}]
resourceslices-counters:
  spec:
    driver: a.io
    nodeSelector: *node
    pool: {name: p, resourceSliceCount: 1}
    sharedCounters: [{name: c, counters: {a: {value: "1"}}}]
devicetaintrules:
  spec: {deviceSelector: {driver: a.io, pool: p, device: d}, taint: {key: a, value: b, effect: NoExecute}}
  status: {conditions: *conditions}
storageversionmigrations:
  spec: {resource: {group: a.io, resource: as}}
  status:
    resourceVersion: "5"
    conditions: [{type: Succeeded, status: "True", reason: R, lastTransitionTime: "2026-01-01T00:00:00Z"}]
