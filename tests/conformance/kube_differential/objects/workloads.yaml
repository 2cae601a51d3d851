# Valid objects of the groups apps, batch, autoscaling and policy; see core.yaml.
- &deployment
  apiVersion: apps/v1
  kind: Deployment
  metadata: {name: rolling}
  spec:
    selector: &selector {matchLabels: {app: a}}
    template: &template
      metadata: {labels: {app: a}}
      spec: {containers: &containers [{name: c, image: "nginx:1"}]}
    strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}
  status: {replicas: 2, updatedReplicas: 2, readyReplicas: 1, availableReplicas: 1, collisionCount: 1}
- <<: *deployment
  metadata: {name: recreated}
  spec: {selector: *selector, template: *template, replicas: 2, strategy: {type: Recreate}}
- apiVersion: apps/v1
  kind: ReplicaSet
  metadata: {name: replicas}
  spec: {selector: *selector, template: *template}
  status: {replicas: 2, readyReplicas: 1}
- apiVersion: apps/v1
  kind: DaemonSet
  metadata: {name: daemons}
  spec:
    selector: *selector
    template: *template
    updateStrategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}
  status: {currentNumberScheduled: 1, desiredNumberScheduled: 1, numberMisscheduled: 0, numberReady: 1}
- &stateful
  apiVersion: apps/v1
  kind: StatefulSet
  metadata: {name: plain}
  spec: {selector: *selector, template: *template, serviceName: a}
  status: {replicas: 2, readyReplicas: 1}
- <<: *stateful
  metadata: {name: claiming}
  spec:
    selector: *selector
    template: *template
    updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 1}}
    volumeClaimTemplates:
      - {metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
- {apiVersion: apps/v1, kind: ControllerRevision, metadata: {name: revision}, revision: 1, data: {a: b}}
- &job
  apiVersion: batch/v1
  kind: Job
  metadata: {name: plain}
  spec: {template: &once {spec: {restartPolicy: Never, containers: *containers}}}
  status: {startTime: &time "2020-01-02T03:04:05Z", active: 1, ready: 1}
- <<: *job
  metadata: {name: indexed}
  spec:
    template: *once
    completionMode: Indexed
    completions: 4
    parallelism: 4
    backoffLimitPerIndex: 1
    maxFailedIndexes: 2
    successPolicy: {rules: [{succeededIndexes: 0-2, succeededCount: 1}]}
  status: {startTime: *time, completedIndexes: "0", failedIndexes: "1", succeeded: 1, failed: 2}
- <<: *job
  metadata: {name: complete}
  spec:
    template: *once
    podFailurePolicy:
      rules:
        - {action: FailJob, onExitCodes: {containerName: c, operator: In, values: [1, 2]}}
        - {action: Ignore, onPodConditions: [{type: DisruptionTarget, status: "True"}]}
  status:
    startTime: *time
    completionTime: *time
    succeeded: 1
    conditions: [{type: SuccessCriteriaMet, status: "True"}, {type: Complete, status: "True"}]
- apiVersion: batch/v1
  kind: Job
  metadata: {name: suspended}
  spec:
    suspend: true
    manualSelector: true
    selector: *selector
    template: {<<: *once, metadata: {labels: {app: a}}}
- apiVersion: batch/v1
  kind: CronJob
  metadata: {name: nightly}
  spec: {schedule: 0 3 * * *, timeZone: Etc/UTC, jobTemplate: {spec: {template: *once}}}
- &scaler
  apiVersion: autoscaling/v2
  kind: HorizontalPodAutoscaler
  metadata: {name: behaving}
  spec:
    scaleTargetRef: &target {apiVersion: apps/v1, kind: Deployment, name: a}
    maxReplicas: 3
    behavior: {scaleUp: {policies: [{type: Pods, value: 1, periodSeconds: 60}]}}
  status:
    desiredReplicas: 1
    currentMetrics: [{type: Resource, resource: {name: cpu, current: {averageValue: 100m}}}]
- <<: *scaler
  metadata: {name: measuring}
  spec:
    scaleTargetRef: *target
    maxReplicas: 3
    metrics:
      - {type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 50}}}
      - {type: ContainerResource, containerResource: {name: cpu, container: c, target: &average {type: AverageValue, averageValue: "1"}}}
      - {type: Pods, pods: {metric: {name: a}, target: *average}}
      - {type: Object, object: {describedObject: *target, metric: {name: a}, target: {type: Value, value: "1"}}}
      - {type: External, external: {metric: {name: a}, target: *average}}
- apiVersion: autoscaling/v1
  kind: HorizontalPodAutoscaler
  metadata: {name: old}
  spec: {scaleTargetRef: *target, maxReplicas: 3, targetCPUUtilizationPercentage: 50}
  status: {currentReplicas: 1, desiredReplicas: 1}
- apiVersion: policy/v1
  kind: PodDisruptionBudget
  metadata: {name: budget}
  spec: {minAvailable: 1, selector: {matchLabels: {app: guarded}}}
  status: {currentHealthy: 1, desiredHealthy: 1, disruptionsAllowed: 0, expectedPods: 1}
