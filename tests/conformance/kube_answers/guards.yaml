# Authorization and admission cases: `tests/support/kube/guards.py` expands them into requests.

# Each is a ClusterRole, held by a user of its name.
holders:
  nothing: []
  pods: [{apiGroups: [""], resources: [pods], verbs: [get, list]}]
  one pod: [{apiGroups: [""], resources: [pods, pods/log], resourceNames: [a], verbs: [get, list, create]}]
  parts of pods: [{apiGroups: [""], resources: [pods/log, pods/exec], verbs: [get, create]}]
  scales: [{apiGroups: ["*"], resources: ["*/scale"], verbs: [get, update]}]
  all of core: [{apiGroups: [""], resources: ["*"], verbs: ["*"]}]
  all of apps, one by one:
    - {apiGroups: [apps], resources: [deployments], verbs: [get]}
    - {apiGroups: [apps], resources: [deployments], verbs: [update]}
    - {apiGroups: [apps], resources: [deployments/scale], verbs: [get, update]}
  every verb of pods: [{apiGroups: [""], resources: [pods], verbs: ["*"]}]
  every resource: [{apiGroups: ["*"], resources: ["*"], verbs: ["*"]}]
  paths: [{nonResourceURLs: [/metrics, /logs/*], verbs: [get]}]
  every path: [{nonResourceURLs: ["*"], verbs: ["*"]}]
  a stem: [{nonResourceURLs: [/log*], verbs: [get, post]}]
  binds pods: [{apiGroups: [rbac.authorization.k8s.io], resources: [clusterroles], resourceNames: [pods], verbs: [bind]}]
  binds: [{apiGroups: [rbac.authorization.k8s.io], resources: [clusterroles], verbs: [bind]}]
  escalates: [{apiGroups: [rbac.authorization.k8s.io], resources: [clusterroles, roles], verbs: [escalate]}]
  approves: [{apiGroups: [certificates.k8s.io], resources: [signers], resourceNames: [kubernetes.io/kube-apiserver-client], verbs: [approve, sign]}]
  approves for example.com: [{apiGroups: [certificates.k8s.io], resources: [signers], resourceNames: [example.com/*], verbs: [approve]}]
  approves all: [{apiGroups: [certificates.k8s.io], resources: [signers], verbs: [approve]}]

# A group lets every user write these, so only admission restricts them.
writers:
  - {apiGroups: [rbac.authorization.k8s.io], resources: [clusterroles, clusterrolebindings, roles, rolebindings], verbs: [create]}
  - {apiGroups: [certificates.k8s.io], resources: [certificatesigningrequests, certificatesigningrequests/approval], verbs: [create, update]}

# Each holder's access is reviewed for every combination.
actions:
  verbs: [get, list, create, update, "*"]
  resources:
    - {resource: pods}
    - {resource: pods, subresource: log}
    - {resource: "*"}
    - {resource: secrets}
    - {group: apps, resource: deployments}
    - {group: apps, resource: deployments, subresource: scale}
    - {group: "*", resource: "*"}
  names: ["", a, b]
  paths: [/metrics, /logs, /logs/, /logs/a, /log, /logsa, "*"]

# This pod is submitted to each namespace below, with each change of that namespace's kind.
pod:
  securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
  containers:
    - &container
      name: a
      image: app:1
      resources: {requests: {cpu: 100m, memory: 1Mi}, limits: {cpu: 200m, memory: 2Mi}}
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
changes:
  security:
    - {}
    - {hostNetwork: true}
    - {hostPID: true, hostIPC: true}
    - {hostUsers: false}
    - {volumes: [{name: a, hostPath: {path: /}}, {name: b, emptyDir: {}}, {name: c, hostPath: {path: /tmp}}]}
    - {volumes: [{name: a, nfs: {server: a, path: /}}, {name: b, iscsi: {targetPortal: a, iqn: "iqn.2020-01.com.example:a", lun: 0}}]}
    - {volumes: [{name: a, configMap: {name: a}}, {name: b, secret: {secretName: a}}, {name: c, downwardAPI: {}}]}
    - {volumes: [{name: a, projected: {sources: []}}, {name: b, ephemeral: {volumeClaimTemplate: {spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}}}]}
    - {securityContext: null}
    - {securityContext: {runAsNonRoot: false}}
    - {securityContext: {runAsNonRoot: true, runAsUser: 0}}
    - {securityContext: {runAsNonRoot: true, seccompProfile: {type: Unconfined}}}
    - {securityContext: {runAsNonRoot: true, seccompProfile: {type: Localhost, localhostProfile: a.json}}}
    - {securityContext: {runAsNonRoot: true, appArmorProfile: {type: Unconfined}}}
    - {securityContext: {runAsNonRoot: true, seLinuxOptions: {type: container_t}}}
    - {securityContext: {runAsNonRoot: true, seLinuxOptions: {type: spc_t, user: root, role: admin}}}
    - {securityContext: {runAsNonRoot: true, sysctls: [{name: net.ipv4.tcp_syncookies, value: "1"}, {name: net.ipv4.ip_local_port_range, value: "1 2"}]}}
    - {securityContext: {runAsNonRoot: true, sysctls: [{name: kernel.msgmax, value: "1"}, {name: net.core.somaxconn, value: "1"}]}}
    - {securityContext: {windowsOptions: {hostProcess: true}}, hostNetwork: true}
    - {containers: [{name: a, image: "app:1"}]}
    - {containers: [{<<: *container, ports: [{containerPort: 80, hostPort: 80}, {containerPort: 81, hostPort: 81}, {containerPort: 82}]}]}
    - {containers: [{<<: *container, securityContext: {privileged: true}}]}
    - {containers: [{<<: *container, securityContext: {allowPrivilegeEscalation: true, capabilities: {drop: [ALL]}}}]}
    - {containers: [{<<: *container, securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [NET_RAW]}}}]}
    - {containers: [{<<: *container, securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL], add: [NET_BIND_SERVICE]}}}]}
    - {containers: [{<<: *container, securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL], add: [CHOWN]}}}]}
    - {containers: [{<<: *container, securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL], add: [SYS_ADMIN, NET_ADMIN]}}}]}
    - {containers: [{<<: *container, securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}, runAsUser: 0, runAsNonRoot: false}}]}
    - {containers: [{<<: *container, securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}, seccompProfile: {type: Unconfined}}}]}
    - {containers: [{<<: *container, securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}, appArmorProfile: {type: Unconfined}}}]}
    - {containers: [*container, {<<: *container, name: b, securityContext: {privileged: true}}, {<<: *container, name: c, securityContext: {}}]}
    - {initContainers: [{<<: *container, name: b, securityContext: {privileged: true}}]}
    - {initContainers: [{name: b, image: "app:1"}]}
  resources:
    - {}
    - {containers: [{name: a, image: "app:1"}]}
    - {initContainers: [{name: b, image: "app:1"}]}
    - {containers: [{<<: *container, resources: {requests: {cpu: 100m}}}]}
    - {containers: [{<<: *container, resources: {requests: {cpu: 3, memory: 1Mi}, limits: {cpu: 3, memory: 1Mi}}}]}
    - {containers: [{<<: *container, resources: {requests: {cpu: 100m, memory: 1Mi}, limits: {cpu: 1, memory: 3Gi}}}]}
    - {initContainers: [{<<: *container, name: b, resources: {requests: {cpu: 3, memory: 1Mi}, limits: {cpu: 3, memory: 1Mi}}}]}
    - {containers: [{<<: *container, resources: {requests: {cpu: 100m, memory: 1Mi, ephemeral-storage: 3Gi}, limits: {cpu: 100m, memory: 1Mi, ephemeral-storage: 3Gi}}}]}
    - {priorityClassName: system-node-critical}
    - {priorityClassName: none}
    - {serviceAccountName: none}

# Namespaces by the kind of changes that are tried in them, with their labels, quotas and limits.
namespaces:
  security:
    privileged: {labels: {pod-security.kubernetes.io/enforce: privileged}}
    baseline: {labels: {pod-security.kubernetes.io/enforce: baseline, pod-security.kubernetes.io/warn: restricted}}
    restricted: {labels: {pod-security.kubernetes.io/enforce: restricted}}
    old: {labels: {pod-security.kubernetes.io/enforce: restricted, pod-security.kubernetes.io/enforce-version: v1.18}}
  resources:
    quota: {quota: {pods: "1", requests.cpu: "2", limits.memory: 2Gi}}
    best-effort: {quota: {pods: "0"}, scopes: [BestEffort]}
    full: {quota: {count/pods: "0"}}
    limits:
      limits:
        - {type: Container, max: {cpu: "2", memory: 2Gi}, min: {cpu: 50m}, default: {cpu: 100m}, maxLimitRequestRatio: {cpu: "2"}}
        - {type: Pod, max: {memory: 2Gi}}

# CSRs: every combination is submitted, and each holder tries to approve one per signer.
certificates:
  signers: [kubernetes.io/kube-apiserver-client, kubernetes.io/kube-apiserver-client-kubelet, kubernetes.io/kubelet-serving, kubernetes.io/legacy-unknown, example.com/mine, example.com, kubernetes.io/other]
  usages:
    - [client auth]
    - [digital signature, key encipherment, client auth]
    - [digital signature, server auth]
    - [client auth, server auth]
    - [client auth, client auth]
    - [flying]
    - []
  subjects:
    ann of dev: |
      -----BEGIN CERTIFICATE REQUEST-----
      MIHXMH4CAQAwHDEMMAoGA1UEAwwDYW5uMQwwCgYDVQQKDANkZXYwWTATBgcqhkjO
      PQIBBggqhkjOPQMBBwNCAARKvD8Zf9Fyx9S2UngzJs9djFfrL/R1HwYToVjeKKrD
      K2zxnzGdcDJJjvbPt/2CbngZQfZoUTBVsMqJ4TtCWv+SoAAwCgYIKoZIzj0EAwID
      SQAwRgIhAKI+/57M1B5PF5N4ZCIqtRBhSVlDQGiy2jXi+kIoy2sUAiEA00XNDbxC
      xHyz4edGKtPsDQBQNfdi33P40cp68RRLhUs=
      -----END CERTIFICATE REQUEST-----
    ann of the masters: |
      -----BEGIN CERTIFICATE REQUEST-----
      MIHjMIGJAgEAMCcxDDAKBgNVBAMMA2FubjEXMBUGA1UECgwOc3lzdGVtOm1hc3Rl
      cnMwWTATBgcqhkjOPQIBBggqhkjOPQMBBwNCAARWIy62nI7iQqjok4ZUpmtYdNHA
      qPLCWx+MYuK/jSm657pl+vAJ8yQwGMYhUT82ga6R+LxtPNA4uEu0PNwj1n52oAAw
      CgYIKoZIzj0EAwIDSQAwRgIhALcOzsw5gf3GQDhc7u1cldAa6ti2jQ2Zf7gGmc3E
      vSdcAiEAz0wTTDmWLwiZLfv6px+28RpMFoH+PqGadgXKL4A+OGE=
      -----END CERTIFICATE REQUEST-----
    node a: |
      -----BEGIN CERTIFICATE REQUEST-----
      MIHpMIGRAgEAMC8xFTATBgNVBAoMDHN5c3RlbTpub2RlczEWMBQGA1UEAwwNc3lz
      dGVtOm5vZGU6YTBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABIIMNtH0/4ShkILu
      Bc3u2rccAJAA1Zj1hj/kA5S6KOxBlaE2D0k4UgdcPydcuXyIGyk2x+HUNtGccJk5
      7vzzvgmgADAKBggqhkjOPQQDAgNHADBEAiARLAjIQGV7Ls49EQR3E029MDuy22ym
      7KdZGD/ffKJ0EgIgdAdDidCWwcyrtpQnV+W16YhsIZ5+DjN1IqE6i51UWHE=
      -----END CERTIFICATE REQUEST-----
