# The objects of a stored cluster. Those with a namespace are in `shop`.
created:
- {apiVersion: v1, kind: Namespace, metadata: {name: shop, labels: {pod-security.kubernetes.io/enforce: baseline}}}
- {apiVersion: v1, kind: ServiceAccount, metadata: {name: web}}
- {apiVersion: v1, kind: Secret, metadata: {name: web}, stringData: {word: example}}
- {apiVersion: v1, kind: ConfigMap, metadata: {name: web}, immutable: true, data: {a: größe}, binaryData: {b: AP8=}}
- {apiVersion: v1, kind: LimitRange, metadata: {name: shop}, spec: {limits: [{type: Container, defaultRequest: {cpu: 1m}}]}}
- {apiVersion: v1, kind: ResourceQuota, metadata: {name: shop}, spec: {hard: {pods: "30", requests.cpu: "2"}}}
- {apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: shop}, value: 10}
- apiVersion: rbac.authorization.k8s.io/v1
  kind: Role
  metadata: {name: web}
  rules: [{apiGroups: [""], resources: [configmaps], verbs: [get, list]}]
- apiVersion: rbac.authorization.k8s.io/v1
  kind: RoleBinding
  metadata: {name: web}
  roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: web}
  subjects: [{kind: ServiceAccount, name: web, namespace: shop}]
- apiVersion: rbac.authorization.k8s.io/v1
  kind: ClusterRoleBinding
  metadata: {name: shop}
  roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view}
  subjects: [{kind: User, name: ada}]
- apiVersion: v1
  kind: PersistentVolumeClaim
  metadata: {name: files}
  spec: &claim {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: web}
  spec:
    replicas: 2
    selector: {matchLabels: {app: web}}
    template:
      metadata: {labels: {app: web}}
      spec:
        serviceAccountName: web
        priorityClassName: shop
        terminationGracePeriodSeconds: 1
        volumes: [{name: settings, configMap: {name: web}}]
        containers:
        - &idle {name: c, image: busybox, command: [sleep, "100000"]}
        - <<: *idle
          name: d
          env: [{name: WORD, valueFrom: {secretKeyRef: {name: web, key: word}}}]
          volumeMounts: [{name: settings, mountPath: /kvstore-upgrade/settings}]
- apiVersion: apps/v1
  kind: StatefulSet
  metadata: {name: db}
  spec:
    replicas: 2
    serviceName: db
    selector: {matchLabels: {app: db}}
    volumeClaimTemplates: [{metadata: {name: data}, spec: *claim}]
    template:
      metadata: {labels: {app: db}}
      spec:
        terminationGracePeriodSeconds: 1
        containers: [{<<: *idle, volumeMounts: [{name: data, mountPath: /kvstore-upgrade/data}]}]
- apiVersion: apps/v1
  kind: DaemonSet
  metadata: {name: agent}
  spec:
    selector: {matchLabels: {app: agent}}
    template:
      metadata: {labels: {app: agent}}
      spec:  # 0.1 did not round quantities
        terminationGracePeriodSeconds: 1
        containers: [{<<: *idle, resources: {requests: {cpu: 100u}}}]
- apiVersion: batch/v1
  kind: Job
  metadata: {name: done}
  spec:
    completions: 2
    completionMode: Indexed
    template: &once {spec: {restartPolicy: Never, containers: [{name: c, image: busybox, command: ["true"]}]}}
- {apiVersion: batch/v1, kind: Job, metadata: {name: later}, spec: {suspend: true, template: *once}}
- apiVersion: batch/v1
  kind: CronJob
  metadata: {name: nightly}
  spec: {schedule: 0 3 * * *, suspend: true, jobTemplate: {spec: {template: *once}}}
- {apiVersion: v1, kind: Service, metadata: {name: web}, spec: {type: NodePort, selector: {app: web}, ports: [{port: 8080}]}}
- {apiVersion: v1, kind: Service, metadata: {name: db}, spec: {clusterIP: None, selector: {app: db}}}
- {apiVersion: v1, kind: Service, metadata: {name: far}, spec: {type: ExternalName, externalName: far.example}}
- {apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: web}, spec: {minAvailable: 1, selector: {matchLabels: {app: web}}}}
- apiVersion: networking.k8s.io/v1
  kind: Ingress
  metadata: {name: web}
  spec: {defaultBackend: {service: {name: web, port: {number: 8080}}}}
- apiVersion: admissionregistration.k8s.io/v1
  kind: MutatingWebhookConfiguration
  metadata: {name: shop}
  webhooks:
  - &hook
    name: hook.example.com
    admissionReviewVersions: [v1]
    sideEffects: None
    clientConfig: {service: {namespace: shop, name: hook}}
    objectSelector: {matchLabels: {hooked: "true"}}
    matchConditions: [{name: people, expression: "!request.userInfo.username.startsWith('system:')"}]
    rules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}]
- apiVersion: admissionregistration.k8s.io/v1
  kind: ValidatingAdmissionPolicyBinding
  metadata: {name: few}
  spec: {policyName: few, validationActions: [Deny]}
- apiVersion: apiextensions.k8s.io/v1
  kind: CustomResourceDefinition
  metadata: {name: widgets.example.com}
  spec:
    group: example.com
    scope: Namespaced
    names: {plural: widgets, kind: Widget}
    versions:
    - &widget
      name: v1
      served: true
      storage: true
      subresources: {status: {}, scale: {specReplicasPath: .spec.size, statusReplicasPath: .status.size}}
      schema:
        openAPIV3Schema:
          type: object
          properties:
            status: {type: object, properties: {size: {type: integer}}}
            spec:
              type: object
              x-kubernetes-validations: [{rule: self.size <= 9}]
              properties:
                size: {type: integer}
                host: {type: string, format: hostname}
                color: {type: string, default: red, x-kubernetes-validations: [{rule: self == oldSelf}]}
    - {<<: *widget, name: v1beta1, storage: false}
- {apiVersion: example.com/v1beta1, kind: Widget, metadata: {name: plain}, spec: {size: 1}}

# Server-side apply writes these, and must later find nothing to change.
applied:
- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: applied, finalizers: []}
  spec:
    selector: {matchLabels: {app: applied}}
    template:
      metadata: {labels: {app: applied}}
      spec:
        terminationGracePeriodSeconds: 1
        containers: [{<<: *idle, env: [{name: A, value: "<a>"}], ports: [{containerPort: 8081}]}]
- {apiVersion: v1, kind: Service, metadata: {name: applied}, spec: {selector: {app: applied}, ports: [{port: 8081}]}}
- {apiVersion: v1, kind: ConfigMap, metadata: {name: applied}, data: {a: "1"}}
- {apiVersion: example.com/v1, kind: Widget, metadata: {name: applied}, spec: {size: 2, color: blue}}

# Version 0.1 accepted these, and kube-apiserver refuses them.
invalid:
- apiVersion: admissionregistration.k8s.io/v1
  kind: ValidatingAdmissionPolicy
  metadata: {name: few}
  spec:
    matchConstraints:
      resourceRules: [{apiGroups: [apps], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [deployments]}]
    variables: [{name: replicas, expression: object.spec.replicas}]
    validations:
    - {expression: variables.replicas <= 5}
    - {expression: "object.spec.?paused.orValue(true)"}  # of type dyn
- {apiVersion: example.com/v1, kind: Widget, metadata: {name: odd}, spec: {size: -1, host: not a host}}
- apiVersion: apiextensions.k8s.io/v1
  kind: CustomResourceDefinition
  metadata: {name: gadgets.shop.k8s.io}
  spec:
    group: shop.k8s.io
    scope: Namespaced
    names: {plural: gadgets, kind: Gadget, shortNames: [G]}
    conversion:
      strategy: Webhook
      webhook: {conversionReviewVersions: [v1], clientConfig: {url: "http://conversion.invalid"}}
    versions:
    - name: v1
      served: true
      storage: true
      additionalPrinterColumns: [{name: A, type: bool, jsonPath: .spec.a}]
      selectableFields: [{jsonPath: .spec.missing}]
      schema:
        openAPIV3Schema:
          type: object
          properties:
            spec:
              type: object
              x-kubernetes-validations:
              - {rule: "self.names.all(a, self.names.exists_one(b, a == b))"}
              - {rule: "self.count != '3'", reason: Because, fieldPath: .missing}
              properties:
                count: {type: integer}
                names: {type: array, items: {type: string, x-kubernetes-validations: [{rule: self == oldSelf}]}}
                parts:
                  type: array
                  x-kubernetes-list-type: set
                  items: {type: object, properties: {a: {type: string}}}
                extra: {type: object, properties: {a: {type: string}}, default: {a: b, unknown: pruned}}
- {apiVersion: shop.k8s.io/v1, kind: Gadget, metadata: {name: a}, spec: {count: 1, names: [a, b], parts: [{a: b}]}}
- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: odd}
  spec:
    selector: {matchLabels: {app: odd}}
    template:
      metadata: {labels: {app: odd}}
      spec: &odd
        terminationGracePeriodSeconds: 1
        volumes: [{name: settings, configMap: {name: web, defaultMode: 644}}]
        containers: [*idle]
- {apiVersion: v1, kind: Pod, metadata: {name: odd}, spec: *odd}
- apiVersion: v1
  kind: Pod
  metadata: {name: unschedulable}
  spec: {containers: [{<<: *idle, resources: {requests: {example.com/gpu: "1"}}}]}
- apiVersion: batch/v1
  kind: Job
  metadata: {name: odd}
  spec: {suspend: true, template: *once, podFailurePolicy: {rules: [{action: Ignore}]}}
- apiVersion: v1
  kind: Service
  metadata: {name: odd}
  spec: {selector: {app: odd}, ports: [{port: 8082}], loadBalancerClass: example.com/a}
- apiVersion: autoscaling/v2
  kind: HorizontalPodAutoscaler
  metadata: {name: odd}
  spec: {maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: odd}, metrics: [{type: Pods}]}
- apiVersion: admissionregistration.k8s.io/v1
  kind: ValidatingWebhookConfiguration
  metadata: {name: odd}
  webhooks: [{<<: *hook, matchPolicy: Roughly}]
- apiVersion: v1
  kind: PersistentVolume
  metadata: {name: odd}
  spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Mi}, storageClassName: none, local: {path: /a}}

# Version 1.33 accepts these, and 1.37 refuses them.
outdated:
- apiVersion: autoscaling/v1
  kind: HorizontalPodAutoscaler
  metadata: {name: web}
  spec: {maxReplicas: 3, targetCPUUtilizationPercentage: 50, scaleTargetRef: {kind: Deployment, name: web}}
- apiVersion: networking.k8s.io/v1
  kind: NetworkPolicy
  metadata: {name: web}
  spec: {podSelector: {}, ingress: [{from: [{ipBlock: {cidr: 10.0.0.1/8}}]}]}

# Releases that validate objects, and create clusters of 1.37, get these instead of the two above.
validated:
- apiVersion: autoscaling/v1
  kind: HorizontalPodAutoscaler
  metadata: {name: web}
  spec:  # with a target that exists, the number of pods would depend on the load
    {maxReplicas: 3, targetCPUUtilizationPercentage: 50, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: absent}}
- apiVersion: admissionregistration.k8s.io/v1
  kind: ValidatingAdmissionPolicy
  metadata: {name: few}
  spec:
    matchConstraints:
      resourceRules: [{apiGroups: [apps], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [deployments]}]
    variables: [{name: replicas, expression: object.spec.replicas}]
    validations:
    - {expression: variables.replicas <= 5}
- apiVersion: admissionregistration.k8s.io/v1
  kind: MutatingAdmissionPolicy
  metadata: {name: stamp}
  spec:
    reinvocationPolicy: Never
    matchConstraints:
      resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [secrets]}]
    mutations:
    - patchType: ApplyConfiguration
      applyConfiguration: {expression: "Object{metadata: Object.metadata{labels: {'stamped': 'true'}}}"}
- apiVersion: networking.k8s.io/v1
  kind: NetworkPolicy
  metadata: {name: web}
  spec: {podSelector: {}, ingress: [{from: [{ipBlock: {cidr: 10.0.0.0/8}}]}]}
