# A sequence of requests for any kube-apiserver: authentication, authorization and forbidden
# operations. `as` names a token of the file that both servers are started with.
- {do: POST /api/v1/namespaces, body: {metadata: {name: t}}}
- do: POST /api/v1/namespaces/t/serviceaccounts
  body: {metadata: {name: default}}
  or: 409 # already exists
- do: POST /apis/rbac.authorization.k8s.io/v1/namespaces/t/roles
  body: {metadata: {name: r}, rules: [{apiGroups: [""], resources: [pods], verbs: [get]}]}
- do: POST /apis/rbac.authorization.k8s.io/v1/namespaces/t/rolebindings
  body:
    metadata: {name: rb}
    roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: r}
    subjects:
      - {apiGroup: rbac.authorization.k8s.io, kind: User, name: bob}
      - {kind: ServiceAccount, name: default}

# --- authentication ---
- {what: a token that nobody has, as: nobody, do: GET /api/v1/namespaces/t/pods}
- {what: a bad token where everybody may look, as: nobody, do: GET /version}
- {what: no token, as: "", do: GET /api/v1/namespaces/t/pods}
- {what: a path that is forbidden, as: bob, do: GET /metrics}
- &self
  what: somebody else
  do: POST /apis/authentication.k8s.io/v1/selfsubjectreviews
  headers: {Impersonate-User: ann}
  body: {kind: SelfSubjectReview, apiVersion: authentication.k8s.io/v1}
- {<<: *self, what: nobody else, headers: {Impersonate-User: ""}}
- <<: *self
  what: somebody else in a group, with a UID and more
  headers:
    Impersonate-User: ann
    Impersonate-Group: dev
    Impersonate-Uid: "7"
    Impersonate-Extra-example.com%2Fproject: x
- {<<: *self, what: a service account, headers: {Impersonate-User: "system:serviceaccount:t:default"}}
- {<<: *self, what: half an account, headers: {Impersonate-User: "system:serviceaccount:t"}}
- {<<: *self, what: anonymous, headers: {Impersonate-User: "system:anonymous"}}
- <<: *self
  what: unauthenticated
  headers: {Impersonate-User: ann, Impersonate-Group: "system:unauthenticated"}
- {<<: *self, what: somebody else without being allowed, as: bob}
- {<<: *self, what: a group without being allowed, as: bob, headers: {Impersonate-Group: dev}}
- <<: *self
  what: an account without being allowed
  as: bob
  headers: {Impersonate-User: "system:serviceaccount:t:default"}
- {<<: *self, what: a group of nobody, headers: {Impersonate-Group: dev}}
- {what: what somebody else may not, do: GET /api/v1/secrets, headers: {Impersonate-User: ann}}

# --- token reviews ---
- &token
  what: a token of the file
  do: POST /apis/authentication.k8s.io/v1/tokenreviews
  body: {spec: {token: bob}}
- {<<: *token, what: a token of nobody, body: {spec: {token: nobody}}}
- {<<: *token, what: no token to look at, body: {spec: {}}}
- {<<: *token, what: a token of the file for others, body: {spec: {token: bob, audiences: [vault]}}}
- {<<: *token, what: a review without being allowed, as: bob}
- do: POST /api/v1/namespaces/t/serviceaccounts/default/token
  what: a token of an account
  body: {spec: {audiences: [vault]}}
  keep: {vault_token: status.token}
- do: POST /api/v1/namespaces/t/serviceaccounts/default/token
  body: {spec: {}}
  keep: {token: status.token}
- {<<: *token, what: the token of an account, body: {spec: {token: $token}}}
- {<<: *token, what: a token for others, body: {spec: {token: $vault_token}}}
- <<: *token
  what: a token for whom it is
  body: {spec: {token: $vault_token, audiences: [other, vault]}}
- {what: an account asks, as: $token, do: GET /api/v1/namespaces/t/pods/none}
- {what: an account asks with a token for others, as: $vault_token, do: GET /api/v1/namespaces/t/pods}

# --- access reviews ---
- &may
  what: by a role
  do: POST /apis/authorization.k8s.io/v1/subjectaccessreviews
  body: {spec: {user: bob, resourceAttributes: {verb: get, resource: pods, namespace: t}}}
  until: status.allowed
- &may_not
  what: by no role
  do: POST /apis/authorization.k8s.io/v1/subjectaccessreviews
  body: {spec: {user: bob, resourceAttributes: {verb: get, resource: pods, namespace: u}}}
- <<: *may_not
  what: a path
  body: {spec: {user: ann, groups: ["system:authenticated"], nonResourceAttributes: {verb: get, path: /api}}}
- <<: *may_not
  what: an administrator
  body: {spec: {user: ann, groups: ["system:masters"], resourceAttributes: {verb: get, resource: pods}}}
- <<: *may_not
  what: an account by a role
  body: {spec: {user: "system:serviceaccount:t:default", resourceAttributes: {verb: get, resource: pods, namespace: t}}}
- {<<: *may_not, what: nobody in particular, body: {spec: {resourceAttributes: {verb: get}}}}
- {<<: *may_not, what: nothing in particular, body: {spec: {user: bob}}}
- {<<: *may_not, what: anything, body: {spec: {user: bob, resourceAttributes: {}}}}
- &local
  what: in this namespace
  do: POST /apis/authorization.k8s.io/v1/namespaces/t/localsubjectaccessreviews
  body: {spec: {user: bob, resourceAttributes: {verb: get, resource: pods, namespace: t}}}
- <<: *local
  what: in another namespace
  body: {spec: {user: bob, resourceAttributes: {verb: get, resource: pods, namespace: u}}}
- <<: *may
  what: oneself
  as: bob
  do: POST /apis/authorization.k8s.io/v1/selfsubjectaccessreviews
  body: {spec: {resourceAttributes: {verb: get, resource: pods, namespace: t}}}
- <<: *may_not
  what: oneself without asking anything
  do: POST /apis/authorization.k8s.io/v1/selfsubjectaccessreviews
  body: {spec: {}}
- &selected
  what: a list that no selector narrows
  do: POST /apis/authorization.k8s.io/v1/subjectaccessreviews
  body: {spec: {user: bob, resourceAttributes: {verb: list, resource: pods, labelSelector: {}, fieldSelector: {}}}}
- <<: *selected
  what: a selector that is said twice
  body: {spec: {user: bob, resourceAttributes: {verb: list, resource: pods,
    fieldSelector: {rawSelector: a=b, requirements: [{key: a, operator: In, values: [b]}]},
    labelSelector: {rawSelector: a=b, requirements: [{key: a, operator: In, values: [b]}]}}}}
- <<: *selected
  what: selectors of nothing
  body: {spec: {user: bob, resourceAttributes: {verb: list, resource: pods,
    fieldSelector: {requirements: [{operator: In}, {key: a, operator: Exists, values: [b]}]},
    labelSelector: {requirements: [{key: -a, operator: In, values: [-b-]}, {key: a, operator: Exists, values: [b]}]}}}}
- <<: *selected
  what: selectors that nobody can read
  body: {spec: {user: bob, resourceAttributes: {verb: list, resource: pods,
    fieldSelector: {rawSelector: a}, labelSelector: {rawSelector: a in (}}}}
- <<: *selected
  what: selectors that can be read in part
  body: {spec: {user: bob, resourceAttributes: {verb: list, resource: pods,
    fieldSelector: {requirements: [{key: a, operator: In, values: [b]}, {key: a, operator: In, values: [b, c]}]},
    labelSelector: {requirements: [{key: a, operator: In, values: [b]}, {key: a, operator: Near, values: [b]}]}}}}
- <<: *selected
  what: a path and a resource
  body: {spec: {user: bob, resourceAttributes: {verb: list, resource: pods}, nonResourceAttributes: {verb: get, path: /api}}}
- <<: *may_not
  what: rules of no namespace
  do: POST /apis/authorization.k8s.io/v1/selfsubjectrulesreviews
  body: {spec: {}}

# --- size limits and pagination ---
- {what: a huge body, do: POST /api/v1/namespaces/t/configmaps, bytes: 3200000}
- {do: POST /api/v1/namespaces/t/configmaps, body: {metadata: {name: a}}}
- {do: POST /api/v1/namespaces/t/configmaps, body: {metadata: {name: b}}}
- {do: POST /api/v1/namespaces/t/configmaps, body: {metadata: {name: c}}}
- what: a page
  do: GET /api/v1/namespaces/t/configmaps?limit=1
  keep: {next: metadata.continue}
- what: the next page
  do: GET /api/v1/namespaces/t/configmaps?limit=1&continue=$next
  keep: {last: metadata.continue}
- what: a page and a version
  do: GET /api/v1/namespaces/t/configmaps?limit=1&resourceVersion=1&continue=$next
# {"v":"meta.k8s.io/v2","rv":5,"start":"a"}, then v1 without a start, with version 0, and outside
- what: a token of another server
  do: GET /api/v1/namespaces/t/configmaps?continue=eyJ2IjoibWV0YS5rOHMuaW8vdjIiLCJydiI6NSwic3RhcnQiOiJhIn0
- what: a token without a place
  do: GET /api/v1/namespaces/t/configmaps?continue=eyJ2IjoibWV0YS5rOHMuaW8vdjEiLCJydiI6NX0
- what: a token without a version
  do: GET /api/v1/namespaces/t/configmaps?continue=eyJ2IjoibWV0YS5rOHMuaW8vdjEiLCJydiI6MCwic3RhcnQiOiJhIn0
- what: a token that leads elsewhere
  do: GET /api/v1/namespaces/t/configmaps?continue=eyJ2IjoibWV0YS5rOHMuaW8vdjEiLCJydiI6NSwic3RhcnQiOiIuLi8uLi9zZWNyZXRzL2EifQ
- what: a token whose version is gone
  do: GET /api/v1/namespaces/t/configmaps?limit=1&continue=eyJ2IjoibWV0YS5rOHMuaW8vdjEiLCJydiI6MSwic3RhcnQiOiJhIn0

# --- pods ---
- &pod
  do: POST /api/v1/namespaces/t/pods
  body:
    metadata: {name: a, labels: {app: a}}
    spec: {containers: [{name: main, image: "app:1"}]}
- {<<: *pod, body: {metadata: {name: b, labels: {app: a}}, spec: {containers: [{name: main, image: "app:1"}]}}}
- &ready
  do: PATCH /api/v1/namespaces/t/pods/a/status
  body: {status: {phase: Running, conditions: [{type: Ready, status: "True"}]}}
- {<<: *ready, do: PATCH /api/v1/namespaces/t/pods/b/status}
- do: POST /apis/policy/v1/namespaces/t/poddisruptionbudgets
  body: {metadata: {name: budget}, spec: {minAvailable: 2, selector: {matchLabels: {app: a}}}}
- &evict
  what: an eviction before the budget is known
  do: POST /api/v1/namespaces/t/pods/a/eviction
  body: {apiVersion: policy/v1, kind: Eviction, metadata: {name: a}}
- &budget
  do: PATCH /apis/policy/v1/namespaces/t/poddisruptionbudgets/budget/status
  body:
    status: {observedGeneration: 1, disruptionsAllowed: 0, currentHealthy: 2, desiredHealthy: 2, expectedPods: 2}
- {<<: *evict, what: an eviction against the budget}
- {<<: *evict, what: an eviction that would be against it, do: "POST /api/v1/namespaces/t/pods/a/eviction?dryRun=All"}
- {<<: *evict, what: an eviction of nobody, body: {apiVersion: policy/v1, kind: Eviction}}
- <<: *budget
  body: {status: {disruptionsAllowed: 1, desiredHealthy: 1}}
- {<<: *evict, what: an eviction without effect, do: "POST /api/v1/namespaces/t/pods/a/eviction?dryRun=All"}
- {<<: *evict, what: an eviction}
- <<: *evict
  what: an eviction too many
  do: POST /api/v1/namespaces/t/pods/b/eviction
  body: {apiVersion: policy/v1, kind: Eviction, metadata: {name: b}}
- <<: *ready
  do: PATCH /api/v1/namespaces/t/pods/b/status
  body: {status: {conditions: [{type: Ready, status: "False"}]}}
- <<: *evict
  what: an eviction of what is not well
  do: POST /api/v1/namespaces/t/pods/b/eviction
  body: {apiVersion: policy/v1, kind: Eviction, metadata: {name: b}}
- {what: who is left, do: GET /api/v1/namespaces/t/pods}
- *pod
- what: another node
  do: PATCH /api/v1/namespaces/t/pods/a
  body: {spec: {nodeName: elsewhere}}
- &debug
  what: a debugger
  do: PATCH /api/v1/namespaces/t/pods/a/ephemeralcontainers
  body: {spec: {ephemeralContainers: [{name: debugger, image: "tools:1"}]}}
- {<<: *debug, what: another debugger of its name, body: {spec: {ephemeralContainers: [{name: debugger, image: "tools:2"}]}}}
- {<<: *debug, what: a debugger with ports, body: {spec: {ephemeralContainers: [{name: d, image: "tools:1", ports: [{containerPort: 1}]}]}}}
- {<<: *debug, what: a debugger of nothing, body: {spec: {ephemeralContainers: [{name: e, image: "tools:1", targetContainerName: none}]}}}
- {<<: *debug, what: a debugger on the pod's own URL, do: PATCH /api/v1/namespaces/t/pods/a}

# --- immutable fields ---
- do: POST /api/v1/namespaces/t/configmaps
  body: {metadata: {name: same, generateName: x}}
- &change
  what: another uid by a patch
  do: PATCH /api/v1/namespaces/t/configmaps/same
  body: {metadata: {uid: other}}
- <<: *change
  what: another uid by an apply
  do: PATCH /api/v1/namespaces/t/configmaps/same?fieldManager=a
  headers: {Content-Type: application/apply-patch+yaml}
  body: {apiVersion: v1, kind: ConfigMap, metadata: {name: same, uid: other}}
- <<: *change
  what: another uid by an apply of what is not there
  do: PATCH /api/v1/namespaces/t/configmaps/new?fieldManager=a
  headers: {Content-Type: application/apply-patch+yaml}
  body: {apiVersion: v1, kind: ConfigMap, metadata: {name: new, uid: other}}
- {<<: *change, what: another uid by an update, do: PUT /api/v1/namespaces/t/configmaps/same, body: {metadata: {name: same, uid: other}}}
- {<<: *change, what: another time of creation, body: {metadata: {creationTimestamp: "2020-01-01T00:00:00Z"}}}
- {<<: *change, what: another time of deletion, body: {metadata: {deletionTimestamp: "2020-01-01T00:00:00Z"}}}
- {<<: *change, what: another time to end, body: {metadata: {deletionGracePeriodSeconds: 5}}}
- {<<: *change, what: another generated name, body: {metadata: {generateName: other}}}
- {<<: *change, what: labels and finalizers that are none, body: {metadata: {labels: {-a: -b}, annotations: {-a: b}, finalizers: [mine]}}}
