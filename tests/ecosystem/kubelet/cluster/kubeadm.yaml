# One node without systemd, iptables or a registry. The probes and timeouts are kubeadm's own.
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: 192.0.2.1}
nodeRegistration:
  criSocket: unix:///run/containerd/containerd.sock
  imagePullPolicy: Never
  ignorePreflightErrors: [NumCPU]
  kubeletExtraArgs: [{name: node-ip, value: 192.0.2.1}]
  taints: []
skipPhases: [addon/coredns]
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: "@VERSION@"
imageRepository: registry.example
encryptionAlgorithm: ECDSA-P256
networking: {podSubnet: 10.244.0.0/16}
etcd:
  local: {imageRepository: registry.example, imageTag: "@ETCD_TAG@"}
apiServer:
  extraVolumes: &programs [{name: programs, hostPath: /usr/local/bin, mountPath: /usr/local/bin, readOnly: true}]
  extraEnvs: &fewer-collections [{name: GOGC, value: "400"}]
controllerManager: &controller
  extraVolumes: *programs
  extraEnvs: *fewer-collections
  extraArgs: [{name: leader-elect, value: "false"}]
scheduler: *controller
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
readOnlyPort: 10255
cgroupDriver: cgroupfs
makeIPTablesUtilChains: false
---
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
mode: nftables
