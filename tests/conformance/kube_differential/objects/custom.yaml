# CRDs, and their objects. The CRDs of installed.example.com are installed for their objects; the
# others are mutated. See core.yaml.
- &crd
  apiVersion: apiextensions.k8s.io/v1
  kind: CustomResourceDefinition
  metadata: {name: plains.example.com}
  spec:
    group: example.com
    scope: Namespaced
    names: {plural: plains, kind: Plain}
    versions:
      - &version
        name: v1
        served: true
        storage: true
        schema: {openAPIV3Schema: {type: object, properties: {spec: {type: string}}}}
- <<: *crd
  metadata: {name: shapes.example.com}
  spec:
    group: example.com
    scope: Cluster
    names: {plural: shapes, kind: Shape, shortNames: [shp], categories: [all]}
    versions:
      - <<: *version
        subresources: &subresources
          status: {}
          scale: {specReplicasPath: .spec.replicas, statusReplicasPath: .status.replicas}
        additionalPrinterColumns: [{name: Color, type: string, jsonPath: .spec.color}]
        selectableFields: [{jsonPath: .spec.color}]
        schema:
          openAPIV3Schema:
            type: object
            properties:
              spec:
                type: object
                x-kubernetes-validations: [{rule: self.replicas < 5, message: too many}]
                properties:
                  color: {type: string, enum: [red], default: red}
                  replicas: {type: integer, minimum: 0}
- <<: *crd
  metadata: {name: lists.example.com}
  spec:
    group: example.com
    scope: Namespaced
    names: {plural: lists, kind: Listing}
    versions:
      - <<: *version
        schema:
          openAPIV3Schema:
            type: object
            properties:
              ports: &ports
                type: array
                maxItems: 3
                x-kubernetes-list-type: map
                x-kubernetes-list-map-keys: [name]
                items:
                  type: object
                  required: [name]
                  properties: {name: {type: string, maxLength: 10}, port: {type: integer, default: 80}}
              labels: {type: object, additionalProperties: {type: string}}
              size: &size {x-kubernetes-int-or-string: true, anyOf: [{type: integer}, {type: string}]}
              inner: &inner {type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}
- <<: *crd
  metadata: {name: converts.example.com}
  spec:
    group: example.com
    scope: Namespaced
    names: {plural: converts, kind: Convert}
    versions: [*version, {<<: *version, name: v2, storage: false, deprecated: true}]
    conversion:
      strategy: Webhook
      webhook: {conversionReviewVersions: [v1], clientConfig: {service: {namespace: fidelity, name: absent}}}
- <<: *crd
  metadata: {name: widgets.installed.example.com}
  spec:
    group: installed.example.com
    scope: Namespaced
    names: {plural: widgets, kind: Widget}
    versions:
      - <<: *version
        subresources: *subresources
        schema:
          openAPIV3Schema:
            type: object
            properties:
              spec:
                type: object
                required: [color]
                properties:
                  color: {type: string, enum: [red, green]}
                  replicas: {type: integer, format: int32, default: 1}
                  weight: {type: number, minimum: 0, exclusiveMinimum: true, maximum: 10, multipleOf: 0.5}
                  code: {type: string, pattern: "^[a-z]+$", minLength: 2, maxLength: 5}
                  note: {type: string, nullable: true, default: none}
                  shiny: {type: boolean}
                  ports: *ports
                  size: *size
                  inner: *inner
                  tags: {type: array, minItems: 1, x-kubernetes-list-type: set, items: {type: string}}
                  steps: {type: array, items: {type: integer, maximum: 9}}
                  limits: {type: object, minProperties: 1, maxProperties: 2, additionalProperties: {type: integer}}
                  free: {type: object, x-kubernetes-preserve-unknown-fields: true}
                  source:
                    type: object
                    x-kubernetes-map-type: atomic
                    properties: {git: {type: string}, oci: {type: string}}
                    oneOf: [{required: [git]}, {required: [oci]}]
                  word: {type: string, allOf: [{minLength: 2}], anyOf: [{pattern: ^a}, {pattern: ^x}], not: {enum: [xyz]}}
                  formats:
                    type: object
                    properties:
                      byte: {type: string, format: byte}
                      cidr: {type: string, format: cidr}
                      date: {type: string, format: date}
                      dateTime: {type: string, format: date-time}
                      duration: {type: string, format: duration}
                      email: {type: string, format: email}
                      hostname: {type: string, format: hostname}
                      ip: {type: string, format: ipv4}
                      ipv6: {type: string, format: ipv6}
                      hardwareAddress: {type: string, format: mac}
                      url: {type: string, format: uri}
                      shareID: {type: string, format: uuid}
                      shortName: {type: string, format: k8s-short-name}
                      longName: {type: string, format: k8s-long-name}
              status:
                type: object
                properties: {replicas: {type: integer}, phase: {type: string, enum: [Up, Down], default: Down}}
- <<: *crd
  metadata: {name: gadgets.installed.example.com}
  spec:
    group: installed.example.com
    scope: Cluster
    names: {plural: gadgets, kind: Gadget}
    versions:
      - <<: *version
        schema:
          openAPIV3Schema:
            type: object
            x-kubernetes-validations: [{rule: self.metadata.name.size() < 20}]
            properties:
              spec:
                type: object
                x-kubernetes-validations:
                  - {rule: self.min <= self.max, fieldPath: .min, reason: FieldValueForbidden}
                  - {rule: "!has(oldSelf.owner) || has(self.owner)", message: the owner stays}
                properties:
                  min: {type: integer, x-kubernetes-validations: [{rule: self >= oldSelf}]}
                  max: {type: integer, x-kubernetes-validations: [{rule: 100 / self > 0, messageExpression: "'too large'"}]}
                  owner: {type: string, maxLength: 63, x-kubernetes-validations: [{rule: self == oldSelf}]}
                  ip: {type: string, maxLength: 45, x-kubernetes-validations: [{rule: isIP(self) && ip(self).family() == 4}]}
                  cidr: {type: string, maxLength: 45, x-kubernetes-validations: [{rule: "cidr(self).containsIP('192.0.2.1')"}]}
                  url: {type: string, maxLength: 99, x-kubernetes-validations: [{rule: isURL(self) && url(self).getScheme() == 'https'}]}
                  memory: {type: string, maxLength: 20, x-kubernetes-validations: [{rule: quantity(self).isLessThan(quantity('2Gi'))}]}
                  duration: {type: string, format: duration, x-kubernetes-validations: [{rule: self < duration('2h')}]}
                  stage:
                    type: string
                    maxLength: 10
                    x-kubernetes-validations: [{rule: oldSelf.hasValue() || self == 'abc', optionalOldSelf: true}]
                  ports:
                    <<: *ports
                    x-kubernetes-validations: [{rule: "self.all(a, self.exists_one(b, a.port == b.port))"}]
      - name: v2
        served: true
        storage: false
        deprecated: true
        schema:
          openAPIV3Schema:
            type: object
            properties:
              spec: {type: object, properties: {min: {type: integer}, max: {type: integer, default: 5}, added: {type: string}}}
- &widget
  apiVersion: installed.example.com/v1
  kind: Widget
  metadata: {name: plain}
  spec: {color: red}
  status: {replicas: 1, phase: Up}
- <<: *widget
  metadata: {name: rich}
  spec:
    color: green
    weight: 1.5
    ports: [{name: a}, {name: b, port: 81}]
    tags: [a, b]
    limits: {a: 1}
    free: {a: {b: [1]}}
    source: {git: a}
    inner: {apiVersion: v1, kind: ConfigMap, metadata: {name: a}}
- apiVersion: installed.example.com/v1
  kind: Gadget
  metadata: {name: first}
  spec: {min: 1, max: 5, owner: a, ports: [{name: a}, {name: b, port: 81}]}
- {apiVersion: installed.example.com/v2, kind: Gadget, metadata: {name: second}, spec: {min: 1}}
