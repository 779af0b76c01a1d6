# Three Obelisks and three Pyramids. docs/kubernetes.md says how to use this file.
# Build the image from the Dockerfile, and replace `pyralog:0.5.0` by its name in your registry.
# Clients need TLS and a login. If your cluster runs with --insecure, follow the steps of that page
# before you apply this file, or the nodes will refuse your clients.
apiVersion: v1
kind: Service
metadata:
  name: pyralog-obelisk
spec:
  clusterIP: None
  # Nodes must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: { app: pyralog-obelisk }
  ports:
    - { name: link, port: 7070 }
    - { name: http, port: 7071 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: pyralog-obelisk
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: pyralog-obelisk }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: pyralog-obelisk
spec:
  serviceName: pyralog-obelisk
  replicas: 3
  # A node may need the others to become ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: pyralog-obelisk }
  template:
    metadata:
      labels: { app: pyralog-obelisk }
    spec:
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      automountServiceAccountToken: false
      # Kubernetes would set variables such as PYRALOG_PYRAMID_PORT, which look like settings.
      enableServiceLinks: false
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app: pyralog-obelisk }
      initContainers:
        # Only its owner may read the cookie. The machine id must be the same at each start of a pod.
        - name: identity
          image: pyralog:0.5.0
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          resources:
            requests: { cpu: 10m, memory: 16Mi }
          command:
            - sh
            - -ec
            - install -m 600 /secret/cookie /run/pyralog/cookie; uname -n | md5sum | head -c 32 > /run/pyralog/machine-id
          volumeMounts:
            - { name: secret, mountPath: /secret, readOnly: true }
            - { name: identity, mountPath: /run/pyralog }
      containers:
        - name: obelisk
          image: pyralog:0.5.0
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          resources:
            requests: { cpu: 250m, memory: 256Mi }
          envFrom:
            - configMapRef: { name: pyralog-settings, optional: true }
          env:
            - name: POD
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            # `pyralog login` keeps its token in memory, and not in the volume.
            - name: XDG_CONFIG_HOME
              value: /run/pyralog
          args:
            - --role=obelisk
            - --data-dir=/var/lib/pyralog/obelisk
            - --cookie-file=/run/pyralog/cookie
            - --advertised-host=$(POD).pyralog-obelisk.$(NAMESPACE).svc
            - --pharaoh-endpoints=pyralog-obelisk-0.pyralog-obelisk:7070,pyralog-obelisk-1.pyralog-obelisk:7070,pyralog-obelisk-2.pyralog-obelisk:7070
            - --listen-addr=0.0.0.0:7070
            - --http-addr=0.0.0.0:7071
          ports:
            - { name: link, containerPort: 7070 }
            - { name: http, containerPort: 7071 }
          # HTTP answers only after the node has recovered its files. This allows an hour for that.
          # /livez does not wait for other nodes.
          startupProbe:
            httpGet: { path: /livez, port: http }
            periodSeconds: 2
            failureThreshold: 1800
          livenessProbe:
            httpGet: { path: /livez, port: http }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 2
          volumeMounts:
            - { name: data, mountPath: /var/lib/pyralog }
            - { name: identity, mountPath: /run/pyralog }
            - { name: identity, mountPath: /etc/machine-id, subPath: machine-id }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: tmp
          emptyDir: {}
        - name: secret
          secret: { secretName: pyralog-cookie }
        - name: identity
          emptyDir: { medium: Memory }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
---
apiVersion: v1
kind: Service
metadata:
  name: pyralog-pyramid
spec:
  clusterIP: None
  # Nodes must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: { app: pyralog-pyramid }
  ports:
    - { name: kafka, port: 9092 }
    - { name: link, port: 9093 }
    - { name: http, port: 8080 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: pyralog-pyramid
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: pyralog-pyramid }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: pyralog-pyramid
spec:
  serviceName: pyralog-pyramid
  replicas: 3
  # A node may need the others to become ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: pyralog-pyramid }
  template:
    metadata:
      labels: { app: pyralog-pyramid }
    spec:
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      automountServiceAccountToken: false
      # Kubernetes would set variables such as PYRALOG_PYRAMID_PORT, which look like settings.
      enableServiceLinks: false
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app: pyralog-pyramid }
      initContainers:
        # Only its owner may read the cookie. The machine id must be the same at each start of a pod.
        - name: identity
          image: pyralog:0.5.0
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          resources:
            requests: { cpu: 10m, memory: 16Mi }
          command:
            - sh
            - -ec
            - install -m 600 /secret/cookie /run/pyralog/cookie; uname -n | md5sum | head -c 32 > /run/pyralog/machine-id
          volumeMounts:
            - { name: secret, mountPath: /secret, readOnly: true }
            - { name: identity, mountPath: /run/pyralog }
      containers:
        - name: pyramid
          image: pyralog:0.5.0
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          resources:
            requests: { cpu: "1", memory: 2Gi }
          envFrom:
            - configMapRef: { name: pyralog-settings, optional: true }
          env:
            - name: POD
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            # `pyralog login` keeps its token in memory, and not in the volume.
            - name: XDG_CONFIG_HOME
              value: /run/pyralog
            - name: PYRALOG_PYRAMID_TLS_NAMES
              value: pyralog,pyralog.$(NAMESPACE),pyralog.$(NAMESPACE).svc,pyralog.$(NAMESPACE).svc.cluster.local,$(POD).pyralog-pyramid
          args:
            - --role=pyramid
            - --data-dir=/var/lib/pyralog/pyramid
            - --cookie-file=/run/pyralog/cookie
            - --advertised-host=$(POD).pyralog-pyramid.$(NAMESPACE).svc
            - --pharaoh-endpoints=pyralog-obelisk-0.pyralog-obelisk:7070,pyralog-obelisk-1.pyralog-obelisk:7070,pyralog-obelisk-2.pyralog-obelisk:7070
            - --node-id={host}-{store}
            - --advertised-addr=$(POD).pyralog-pyramid.$(NAMESPACE).svc:9092
            - --listen-addr=0.0.0.0:9092
            - --link-addr=0.0.0.0:9093
            - --http-addr=0.0.0.0:8080
            - --sql-addr=0.0.0.0:5433
          ports:
            - { name: kafka, containerPort: 9092 }
            - { name: link, containerPort: 9093 }
            - { name: http, containerPort: 8080 }
            - { name: sql, containerPort: 5433 }
          # HTTP answers only after the node has recovered its files. This allows an hour for that.
          # /livez does not wait for other nodes.
          startupProbe:
            httpGet: { path: /livez, port: http }
            periodSeconds: 2
            failureThreshold: 1800
          livenessProbe:
            httpGet: { path: /livez, port: http }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 2
          volumeMounts:
            - { name: data, mountPath: /var/lib/pyralog }
            - { name: identity, mountPath: /run/pyralog }
            - { name: identity, mountPath: /etc/machine-id, subPath: machine-id }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: tmp
          emptyDir: {}
        - name: secret
          secret: { secretName: pyralog-cookie }
        - name: identity
          emptyDir: { medium: Memory }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 100Gi }
---
# The address for clients.
apiVersion: v1
kind: Service
metadata:
  name: pyralog
spec:
  selector: { app: pyralog-pyramid }
  ports:
    - { name: kafka, port: 9092 }
    - { name: http, port: 8080 }
    - { name: sql, port: 5433 }
