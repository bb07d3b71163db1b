# A three-member cluster. The pods discover each other through the DNS name of the headless service.
#
#   bruit keygen --add keyring && kubectl create secret generic bruit-keyring --from-file=keyring
#   kubectl apply -f bruit.yaml
#   kubectl exec bruit-0 -- bruit members
#
# To rotate the encryption key, see "Key rotation" in docs/encryption.md.
apiVersion: v1
kind: Service
metadata:
  name: bruit-members
  labels: { app: bruit }
spec:
  clusterIP: None
  # A pod is ready only after it has joined, so DNS must also list pods that are not ready yet.
  publishNotReadyAddresses: true
  selector: { app: bruit }
  ports:
    - { name: gossip, port: 7946, protocol: UDP }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: bruit
spec:
  serviceName: bruit-members
  replicas: 3
  # Start all pods concurrently, so that they can discover each other.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: bruit }
  template:
    metadata:
      labels: { app: bruit }
    spec:
      # The agent would mistake the injected service variables for its own options.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 20
      securityContext:
        runAsNonRoot: true
        runAsUser: 7946
        runAsGroup: 7946
        fsGroup: 7946
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: bruit
          # With a tag other than `latest`, Kubernetes uses a locally loaded image, as in kind and minikube.
          image: bruit:0.1.3
          command: ["bruit", "agent"]
          env:
            - { name: BRUIT_CLUSTER, value: shop }
            - { name: BRUIT_JOIN, value: "bruit-members:7946" }
            - { name: BRUIT_STATE, value: /var/lib/bruit/state }
            - { name: BRUIT_CONTROL, value: /run/bruit/agent.sock }
            - name: BRUIT_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: BRUIT_ZONE
              valueFrom: { fieldRef: { fieldPath: spec.nodeName } }
            # The agent reloads the key file when the secret changes.
            - { name: BRUIT_KEYRING, value: /etc/bruit/keyring }
          ports:
            - { name: gossip, containerPort: 7946, protocol: UDP }
          readinessProbe:
            exec: { command: ["bruit", "health"] }
            periodSeconds: 10
            timeoutSeconds: 5
          # Restart the agent only if it is unresponsive. A restart does not fix the network.
          livenessProbe:
            exec: { command: ["bruit", "info"] }
            periodSeconds: 20
            timeoutSeconds: 15
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: ["ALL"] }
          volumeMounts:
            - { name: state, mountPath: /var/lib/bruit }
            - { name: run, mountPath: /run/bruit }
            - { name: keyring, mountPath: /etc/bruit, readOnly: true }
      volumes:
        - name: keyring
          secret: { secretName: bruit-keyring, defaultMode: 0440 }
        - name: run
          emptyDir: { medium: Memory }
  volumeClaimTemplates:
    - metadata: { name: state }
      spec:
        accessModes: ["ReadWriteOnce"]
        resources:
          requests: { storage: 1Gi }
