//! The dictionary: bytes that Kubernetes writes into most objects, such as the names in `managedFields`.
//!
//! It is in the program, and is not learnt from stored data. So it contains no byte that `forget` must erase, and no
//! row depends on a row of another key. It is part of the format, so it never changes: other words need another
//! feature.

/// Fragments of a pod, a node, a lease, an event and other objects as an apiserver 1.34 stores them, without names, ids
/// and times. Common labels and the fields of custom resources follow.
pub(crate) const DICTIONARY: &[u8] = b"\
    k8s\x00\n\x09\n\x02v1\x12\x03Pod\x12\xc8-\n\xa7\x1c\n\x18-scdn8\x12\x132\x008\x02B\x08\x08\x10\x00P\x00Z*\n\x1aapp\
    .kubernetes.io/instance\x12\x0cZ!\n\x16app.kubernetes.io/name\x12\x07Z\x1f\n\x11pod-template-hash\x12\nS\n\x0fchec\
    ksum/config\x12@\x1c\n\x14prometheus.io/scrape\x12\x04truejS\n\nReplicaSet\x1a\x12*\x07apps/v10\x018\x01\x8a\x01\
    \x9d\x13\n\x17kube-controller-manager\x12\x06Update\x1a\x02v1\"\x08\x08\x10\x002\x08FieldsV1:\xdf\x12\n\xdc\x12{\"\
    f:metadata\":{\"f:annotations\":{\".\":{},\"f:checksum/config\":{},\"f:prometheus.io/scrape\":{}},\"f:generateName\
    \":{},\"f:labels\":{\".\":{},\"f:app.kubernetes.io/instance\":{},\"f:app.kubernetes.io/name\":{},\"f:pod-template-\
    hash\":{}},\"f:ownerReferences\":{\".\":{},\"k:{\\\"uid\\\":\\\"\\\"}\":{}}},\"f:spec\":{\"f:affinity\":{\".\":{},\
    \"f:podAntiAffinity\":{\".\":{},\"f:preferredDuringSchedulingIgnoredDuringExecution\":{}}},\"f:containers\":{\"k:{\
    \\\"name\\\":\\\"\\\"}\":{\".\":{},\"f:args\":{},\"f:env\":{\".\":{},\"k:{\\\"name\\\":\\\"_URL\\\"}\":{\".\":{},\
    \"f:name\":{},\"f:value\":{}},\"k:{\\\"name\\\":\\\"_ADDR\\\"}\":{\".\":{},\"f:name\":{},\"f:valueFrom\":{\".\":{}\
    ,\"f:secretKeyRef\":{}}},\"k:{\\\"name\\\":\\\"_ENDPOINT_ADDR\"name\\\":\\\"POD_NAME\".\":{},\"f:fieldRef\":{}}}},\
    \"f:image\":{},\"f:imagePullPolicy\":{},\"f:livenessProbe\":{\".\":{},\"f:failureThreshold\":{},\"f:httpGet\":{\".\
    \":{},\"f:path\":{},\"f:port\":{},\"f:scheme\":{}},\"f:initialDelaySeconds\":{},\"f:periodSeconds\":{},\"f:success\
    Threshold\":{},\"f:timeoutSeconds\":{}},\"f:name\":{},\"f:ports\":{\".\":{},\"k:{\\\"containerPort\\\":,\\\"protoc\
    ol\\\":\\\"TCP\\\"}\":{\".\":{},\"f:containerPort\":{},\"f:name\":{},\"f:protocol\":{}}},\"f:readie\":{}},\"f:s\":\
    {}},\"f:resources\":{\".\":{},\"f:limits\":{\".\":{},\"f:memory\":{}},\"f:requests\":{\".\":{},\"f:cpu\":{},\"f:me\
    mory\":{}}},\"f:securityContext\":{\".\":{},\"f:allowPrivilegeEscalation\":{},\"f:capabilities\":{\".\":{},\"f:dro\
    p\":{}},\"f:readOnlyRootFilesystem\":{},\"f:runAsNonRoot\":{}},\"f:terminationMessagePath\":{},\"f:terminationMess\
    agePolicy\":{},\"f:volumeMounts\":{\".\":{},\"k:{\\\"mountPath\\\":\\\"/etc/\\\"}\":{\".\":{},\"f:mountPath\":{},\
    \"f:name\":{},\"f:readOnly\":{}},\"k:{\\\"mountPath\\\":\\\"/tmpf:name\":{}}}}},\"f:dnsPolicy\":{},\"f:enableServi\
    ceLinks\":{},\"f:restartPolicy\":{},\"f:schedulerName\":{},\"f:securityContext\":{\".\":{},\"f:fsGroup\":{},\"f:se\
    ccompProfile\":{\".\":{},\"f:type\":{}}},\"f:terminationGracePeriodSeconds\":{},\"f:volumes\":{\".\":{},\"k:{\\\"n\
    ame\\\":\\\"config\\\"}\":{\".\":{},\"f:configMap\":{\".\":{},\"f:defaultMode\":{},\"f:name\":{}},\"f:name\":{}},\
    \"k:{\\\"name\\\":\\\"tmp\\\"}\":{\".\":{},\"f:emptyDir\":{},\"f:name\":{}}}}}B\x00\x8a\x01\xcb\x05\n\x07kubelet\
    \x12\x06Update\x1a\x02v1\"\x08\x08\x10\x002\x08FieldsV1:\x97\x05\n\x94\x05{\"f:status\":{\"f:conditions\":{\"k:{\\\
    \"type\\\":\\\"ContainersReady\\\"}\":{\".\":{},\"f:lastProbeTime\":{},\"f:lastTransitionTime\":{},\"f:status\":{}\
    ,\"f:type\":{}},\"k:{\\\"type\\\":\\\"Initialized\"type\\\":\\\"PodReadyToStartContainers\"type\\\":\\\":type\":{}\
    }},\"f:containerStatuses\":{},\"f:hostIP\":{},\"f:hostIPs\":{},\"f:phase\":{},\"f:podIP\":{},\"f:podIPs\":{\".\":{\
    },\"k:{\\\"ip\\\":\\\"\\\"}\":{\".\":{},\"f:ip\":{}}},\"f:startTime\":{}}}B\x06status\x12\xfe\n\n\x1b\n\x06config\
    \x12\x11\x9a\x01\x0e\n\x09\n\x07\x18\xa4\x03\n\x0b\n\x03tmp\x12\x04\x12\x02\n\x00\n\x84\x01\n\x15kube-api-access-\
    \x12k\xd2\x01h\n\x0e\"\x0c\n\x00\x10\x97\x1c\x1a\x05token\n(\x1a&\n\x12\n\x10kube-root-ca.crt\x12\x10\n\x06ca.crt\
    \x12\x06ca.crt\n)\x12'\n%\n\x09namespace\x12\x18\n\x02v1\x12\x12metadata.namespace\x10\xa4\x03\x12\xb5\x06\n\x07-t\
    imeout=123\"\x13---timeout=439\"\x13---timeout=26\"\x11---limit=388*\x002\x12\n\x04http\x10\x00\x18\xd4C\"\x03TCP*\
    \x00:#\n\x08POD_NAME\x12\x00\x1a\x15\n\x13\n\x02v1\x12\x0dmetadata.name:+\n\x0b\x12\x00\x1a\x1a\"\x18\n\x0c\n\n-db\
    \x12\x08password:;\n\x0c_ADDR\x12+http://.svc.cluster.local:_ENDPOINT\x12*http://_URL\x12*http://B5\n\x11\n\x06mem\
    ory\x12\x07\n\x05512Mi\x12\x0d\n\x03cpu\x12\x06\n\x04700m\x12\x11\n\x06memory\x12\x07\n\x05256MiJ\x1c\n\x06config\
    \x10\x01\x1a\x0c/etc/\"\x002\x00J\x11\n\x03tmp\x10\x00\x1a\x04/tmp\"\x002\x00JL\n\x15kube-api-access-\x10\x01\x1a-\
    /var/run/secrets/kubernetes.io/serviceaccount\"\x002\x00R,\n \x12\x1e\n\x08/healthz\x12\n\x08\x01\x10\x00\x1a\x04h\
    ttp\x1a\x00\"\x04HTTP\x10\n\x18\x01 \n(\x010\x03Z+\n\x1f\x12\x1d\n\x07/readyz\x12\n\x08\x01\x10\x00\x1a\x04http\
    \x1a\x00\"\x04HTTP\x10\x00\x18\x01 \n(\x010\x03j\x14/dev/termination-logr\x0cIfNotPresentz\x0d\n\x05\x12\x03ALL(\
    \x010\x018\x00\x80\x01\x00\x88\x01\x00\x90\x01\x00\xa2\x01\x04File\x1a\x06Always \x1e2\x0cClusterFirstB\x07default\
    J\x07defaultR*.compute.internalX\x00`\x00h\x00r\x15(\xe8\x07R\x10\n\x0eRuntimeDefault\x82\x01\x00\x8a\x01\x00\x92\
    \x01q\x1ao\x12m\x08d\x12i\nO\n*\n\x1aapp.kubernetes.io/instance\x12\x0c\n!\n\x16app.kubernetes.io/name\x12\x07\x1a\
    \x16kubernetes.io/hostname\x9a\x01\x11default-scheduler\xb2\x016\n\x1cnode.kubernetes.io/not-ready\x12\x06Exists\
    \x1a\x00\"\x09NoExecute(\xac\x02\xb2\x018\n\x1enode.kubernetes.io/unreachable\x12\x06Exists\x1a\x00\"\x09NoExecute\
    (\xac\x02\xc2\x01\x00\xc8\x01\x00\xf0\x01\x01\xfa\x01\x14PreemptLowerPriority\x1a\x9a\x06\n\x07Running\x123\n\x19P\
    odReadyToStartContainers\x12\x04True\x1a\x00\"\x08\x08\x10\x00*\x002\x008\x00\x12%\n\x0bInitialized\x12\x04True\
    \x1a\x00\"\x08\x08\x10\x00*\x002\x008\x00\x12\x1f\n\x05Ready\x12\x04True\x1a\x00\"\x08\x08\x10\x00*\x002\x008\x00\
    \x12)\n\x0fContainersReady\x12\x04True\x1a\x00\"\x08\x08\x10\x00*\x002\x008\x00\x12&\n\x0cPodScheduled\x12\x04True\
    \x1a\x00\"\x08\x08\x10\x00*\x002\x008\x00\x1a\x00\"\x00*\n\x10\x00B\xe7\x03\n\x07\x12\x0c\x12\n\n\x08\x08\x10\x00\
    \x1a\x00 \x01(\x002+@sha256:BMcontainerd://H\x01R\x0d\n\x03cpu\x12\x06\n\x04700mR\x11\n\x06memory\x12\x07\n\x05256\
    MiZy\x12\x07\n\x05256Mib\"\n\x06config\x12\x0c/etc/\x18\x01\"\x08Disabledb\x0d\n\x03tmp\x12\x04/tmp\x18\x00bR\n\
    \x15kube-api-access-\x12iceaccount\x18\x01\"\x08DisabledJ\x09BurstableZ\x00b\x0d\n\x0br\x00\x82\x01\x0c\n\n\x88\
    \x01\x00\x1a\x00\"\x00k8s\x00\n\x09\n\x02v1\x12\x03Pod\x12\xf2+\n\xf7\x1b\n\x18-25gjg\x12\x132\x008\x01B\x08\x08\
    \x10\x00Z*\n\x1aapp.kubernetes.io/instance\x12\x0c_ADDR_ENDPOINT_ADDR\"name\\\":\\\"POD_NAME\".\":{},\"f:},\"f:rea\
    die\":{}},\"f:s\":{}},\"f:h\\\":\\\"/tmpf:name\":{}{}}}}}B\x00\x8a\x01\xa7\x05\n\x07kubelet\x12\x06Update\x1a\x02v\
    1\"\x08\x08\x10\x002\x08FieldsV1:\xf3\x04\n\xf0\x04me\":{},\"f:message\":{},\"f:reasonnitialized\"type\\\":\\\"Pod\
    ReadyToStartContainers\"type\\\":\\\"me\":{},\"f:message\":{},\"f:reason\":{},\"f:status\":{},\"fPs\":{},\"f:rPrio\
    rity\x1a\xf4\x04\n\x07Pending\x124\n\x19PodReadyToStartContainers\x12\x05False\x1a\x00\"\x08\x08\x10\x00*\x002\x00\
    8\x00\x12[\n\x05Ready\x12\x05False\x1a\x00\"\x08\x08\x10\x00*\x12ContainersNotReady2)containers with unready statu\
    s: []8\x00\x12e\n\x0fContainersReady\x12\x05False\x1a\x00\"\x08\x08]8\x00\x12&\n\x0cPodScheduled\x12\x04True\x1a\
    \x00\"\x08\x08\x10\x00B\xe2\x01\n\x07\x12\x17\n\x15\n\x11ContainerCreating\x12\x00\x1a\x00 \x00(\x002+:\x00B\x00H\
    \x00b\"\n\x06config\x12\x0c/etc/\x12iceaccount\x18\x01\"\x08DisabledJ\x09BurstableZ\x00r\x00\x82\x01\x0c\n\nk8s\
    \x00\n\x1f\n\x16coordination.k8s.io/v1\x12\x05Lease\x12\x8c\x04\n\xcd\x03\n(.compute.internal\x12\x00\x1a\x0fkube-\
    node-lease\"\x00*$2\x008\x00B\x08\x08\x10\x00jZ\n\x04Node\x1a(.compute.internal\"$*\x02v1\x8a\x01\xfa\x01\n\x07kub\
    elet\x12\x06Update\x1a\x16coordination.k8s.io/v1\"\x08\x08\x10\x002\x08FieldsV1:\xb8\x01\n\xb5\x01{\"f:metadata\":\
    {\\\"}\":{}}},\"f:spec\":{\"f:holderIdentity\":{},\"f:leaseDurationSeconds\":{},\"f:renewTime\":{}}}B\x00\x12:\n(.\
    compute.internal\x10(\"\x0c\x08\x82\xe0\xc1\xd9\x06\x10\xa8\x8a\xdf\xdb\x03\x1a\x00\"\x00k8s\x00\n\n\n\x02v1\x12\
    \x04Node\x12\xf5?\n\xdd\x16\n(.compute.internal\x12\x00\x1a\x00\"\x00*$\x10\x00Z \n\x17beta.kubernetes.io/arch\x12\
    \x05amd64Z/\n beta.kubernetes.io/instance-type\x12\x0bZ\x1e\n\x15beta.kubernetes.io/os\x12\x05linuxZ5\n(failure-do\
    main.beta.kubernetes.io/region\x12\x09Z4\n&failure-domain.beta.kubernetes.io/zone\x12\nZ\x1b\n\x12kubernetes.io/ar\
    ch\x12\x05amd64ZB\n\x16kubernetes.io/hostname\x12(.compute.internalZ\x19\n\x10kubernetes.io/os\x12\x05linuxZ/\n no\
    de.kubernetes.io/instance-type\x12\x0bZ*\n\x1dtopology.kubernetes.io/region\x12\x09Z)\n\x1btopology.kubernetes.io/\
    zone\x12\nbL\n\x1fcsi.volume.kubernetes.io/nodeid\x12){\"ebs.csi.aws.com\":\"i-\"}b!\n\x1cnode.alpha.kubernetes.io\
    /ttl\x12\x010b>\n6volumes.kubernetes.io/controller-managed-attach-detach\x12\x04true\x8a\x01\xd4\x05\n\x07kubelet\
    \x12\x06Update\x1a\x02v1\"\x08\x08\x10\x002\x08FieldsV1:\xa6\x05\n\xa3\x05.\":{},\"f:csi.volume.kubernetes.io/node\
    id\":{},\"f:node.alpha.kubernetes.io/ttl\":{},\"f:ach-detach\":{}},\"f:labels\":{\".\":{},\"f:beta.kubernetes.io/a\
    rch\":{},\"f:beta.kubernetes.io/instance-type\":{},\"f:beta.kubernetes.io/os\":{},\"f:.io/region\":{},\"f:failure-\
    domain.beta.kubernetes.io/zone\":{},\"f:kubernetes.io/arch\":{},\"f:kubernetes.io/hostname\":{},\"f:kubernetes.io/\
    os\":{},\"f:node.kubernetes.io/instance-type\":{},\"f:topology.kubernetes.io/region\":{},\"f:topology.kubernetes.i\
    o/zone\":{}}},\"f:spec\":{\"f:podCIDR\":{},\"f:podCIDRs\":{\".\":{},\"v:\\\"/24\\\"\":{}},\"f:providerID\":{}}}B\
    \x00\x8a\x01\x88\x0b\n\x07kubelet\x12\x06Update\x1a\x02v1\"\x08\x08\x10\x002\x08FieldsV1:\xd4\n\n\xd1\n{\"f:status\
    \":{\"f:addresses\":{\".\":{},\"k:{\\\"type\\\":\\\"Hostname\\\"}\":{\".\":{},\"f:address\":{},\"f:type\":{}},\"k:\
    {\\\"type\\\":\\\"InternalDNS\\\"InternalIP:type\":{}}},\"f:allocatable\":{\".\":{},\"f:cpu\":{},\"f:ephemeral-sto\
    rage\":{},\"f:hugepages-1Gi\":{},\"f:hugepages-2Mi\":{},\"f:memory\":{},\"f:pods\":{}},\"f:capacity\":{}},\"f:cond\
    itions\":{\".\":{},\"k:{\\\"type\\\":\\\"DiskPressure\\\"}\":{\".\":{},\"f:lastHeartbeatTime\":{},\"f:lastTransiti\
    onTitus\":{},\"f:type\":{}},\"k:{\\\"type\\\":\\\"MemoryansitionTitus\":{},\"f:type\":{}},\"k:{\\\"type\\\":\\\"PI\
    DansitionTitus\":{},\"f:type\":{}},\"k:{\\\"type\\\":\\\"ReadyansitionTitus\":{},\"f:type\":{}}},\"f:daemonEndpoin\
    ts\":{\"f:kubeletEndpoint\":{\"f:Port\":{}}},\"f:images\":{},\"f:nodeInfo\":{\"f:architecture\":{},\"f:bootID\":{}\
    ,\"f:containerRuntimeVersion\":{},\"f:kernelVersion\":{},\"f:kubeletVersion\":{},\"f:machineID\":{},\"f:operatingS\
    ystem\":{},\"f:osImage\":{},\"f:systemUUID\":{}}}}B\x06status\x12I\n\x0d/24\x12\x00\x1a%aws:////24\x1a\xc7(\n\x0c\
    \n\x03cpu\x12\x05\n\x03160\n\"\n\x11ephemeral-storage\x12\x0d\n\x0bKi\n\x14\n\x0dhugepages-1Gi\x12\x03\n\x010\n\
    \x14\n\x0dhugepages-2Mi\x12\x03\n\x010\n\x17\n\x06memory\x12\x0d\n\x0bKi\n\x0d\n\x04pods\x12\x05\n\x03110\x12\x0c\
    \n\x03cpu\x12\x05\n\x03160\x12\"\n\x11ephemeral-storage\x12\x0d\n\x0bKi\x12\x14\n\x0dhugepages-1Gi\x12\x03\n\x010\
    \x12\x14\n\x0dhugepages-2Mi\x12\x03\n\x010\x12\x17\n\x06memory\x12\x0d\n\x0bKi\x12\x0d\n\x04pods\x12\x05\n\x03110\
    \x1a\x00\"p\n\x0eMemoryPressure\x12\x05False\x1a\x08\x08\x10\x00*\x1aKubeletHasSufficientMemory2'kubelet has suffi\
    cient memory available\"a\n\x0cDiskPressure\x12\x05False\x1a\x08\x08\x10\x00*\x18KubeletHasNoDiskPressure2\x1ckube\
    let has no disk pressure\"g\n\x0bPIDPressure\x12\x05False\x1a\x08\x08\x10\x00*\x17KubeletHasSufficientPID2$kubelet\
    \x20has sufficient PID available\"P\n\x05Ready\x12\x04True\x1a\x08\x08\x10\x00*\x0cKubeletReady2\x1fkubelet is pos\
    ting ready status*\x18\n\nInternalIP\x12\n*4\n\x08Hostname\x12(.compute.internal*7\n\x0bInternalDNS\x12(.compute.i\
    nternal2\x05\n\x03\x08\x8aP:\xd1\x01\n 2\x12containerdB\x00J\x05linuxR\x05amd64B\x9e\x01\nj\x10\x88\xeb\xdd\xda\
    \x03B\x9e\x01\nj\x10\x93\x8e\xca\xb7\x02B\xa0\x01\nk\x10\xec\x98\x95\xfd\x02B\x9d\x01\nj\x10\x81\xa6\xaa\x13B\x9e\
    \x01\nj\x10\xec\x8f\xea\xa3\x02B\x9d\x01\nj\x10\xe9\xe5\xe2\x06B\x9d\x01\nj\x10\x97\xc2\xb4\x1aB\x9c\x01\ni\x10\
    \x84\xa8\xf0\xb3\x03B\x9c\x01\ni\x10\x87\xd7\xb3\xba\x01B\xa1\x01\nl\x10\x87\xaf\xea\xc4\x03B\x9b\x01\ni\x10\x92\
    \xa4\x93?B\x9a\x01\nh\x10\x86\xb7\xe3\x9d\x01B\x9e\x01\nj\x10\xc0\xf1\x99\x8a\x02B\x9e\x01\nj\x10\xd7\x81\xa6\xdd\
    \x02B\x9c\x01\ni\x10\xf8\xf7\xbd\xbc\x02B\x9d\x01\nj\x10\xd5\xe9\xcd+B\x9c\x01\ni\x10\xf0\xa3\xee\xe5\x01B\x9e\x01\
    \nj\x10\xc2\xc1\x80\xfa\x01B\x99\x01\nh\x10\xbc\x81\xaf\\B\xa0\x01\nk\x10\xb6\xdb\x96\xe4\x01B\x9b\x01\ni\x10\x9c\
    \x83\xb8\x8e\x01B\xa0\x01\nk\x10\xa3\x9e\xa9\xc4\x03B\x9c\x01\nj\x10\xd1\xc2\xa0FB\x9d\x01\nj\x10\xe3\xcc\xf84B\
    \xa0\x01\nk\x10\x94\x8e\xb6\x8f\x01B\x9c\x01\ni\x10\xe8\xab\xaa\xa0\x01\x1a\x00\"\x00k8s\x00\n\x0b\n\x02v1\x12\x05\
    Event\x12\xd3\x04\n\xde\x02\n\"\x10\x00\x8a\x01\xf1\x01\x10\x002\x08FieldsV1:\xb3\x01\n\xb0\x01{\"f:count\":{},\"f\
    :firstTimestamp\":{},\"f:involvedObject\":{},\"f:lastTimestamp\":{},\"f:message\":{},\"f:reason\":{},\"f:ingCompon\
    ent\":{},\"f:source\":{\"f:component\":{}},\"f:type\":{}}B\x00\x12b\n\nReplicaSet\x12\x0b*\x07apps/v12\x03210:\x00\
    \x1a\x10SuccessfulCreate\"$Created pod: -z8gfl*\x19\n\x15replicaset-controller\x12\x002\x08\x08\x10\x00@\x01J\x06N\
    ormalR\x00b\x00r\x15replicaset-controllerz\x00\x1a\x00\"\x00k8s\x00\n\x0b\n\x02v1\x12\x05Event\x12\xec\x04\n\xc4\
    \x02\n(-z8gfl.\x10\x00\x8a\x01\xd1\x01\n\x0ekube-scheduler\x12\x06Update\x1a\x10events.k8s.io/v1\"\x08\x08\x10\x00\
    2\x08FieldsV1:\x8e\x01\n\x8b\x01{\"f:action\":{},\"f:eventTime\":{},\"f:note\":{},\"f:reason\":{},\"f:regarding\":\
    {},\"f:ingController\":{},\"f:ingInstance\":{},\"f:type\":{}}B\x00\x12\\\n\x03Pod\x12\x0b-z8gfl\"$*\x02v12\x03212:\
    \x00\x1a\x09Scheduled\"fSuccessfully assigned -z8gfl to .compute.internal*\x04\n\x00\x12\x002\x00:\x00@\x00J\x06No\
    rmalR\x0c\x08\xe0\xa0\xc1\xd9\x06\x10\xd8\x8a\xda\xcd\x03b\x07Bindingr\x11default-schedulerz\x14default-scheduler-\
    vm\x1a\x00\"\x00k8s\x00\n\x15\n\x07apps/v1\x12\nDeployment\x12\xcb\x13\n\xee\x0d\n\x06\x10\x00Z)\n\x1aapp.kubernet\
    es.io/instance\x12\x0bZ \n\x16app.kubernetes.io/name\x12\x06b&\n!deployment.kubernetes.io/revision\x12\x011\x8a\
    \x01\xd6\x07\n\x04helm\x12\x06Update\x1a\x07apps/v1\"\x08\x08\x10\x002\x08FieldsV1:\xa6\x07\n\xa3\x07{\"f:metadata\
    \":{o/name\":{}}},\"f:spec\":{\"f:progressDeadlineSeconds\":{},\"f:replicas\":{},\"f:revisionHistoryLimit\":{},\"f\
    :selector\":{},\"f:strategy\":{\"f:rollingUpdate\":{\".\":{},\"f:maxSurge\":{},\"f:maxUnavailable\":{}},\"f:type\"\
    :{}},\"f:template\":{\"f:metadata\":{o/name\":{}}},\"f:spec\":{\"f:containers\":{\"k:{\\\"name\\\":\\\"\\\"}\":{\"\
    .\":{cy\":{},\"f:{}}},\"f:re\":{}}},\"f:Policy\":{}}},\"f:dnsPolicyContext\":{},\"f:terminationGracePeriodSeconds\
    \":{}}}}}B\x00\x8a\x01\xce\x04\n\x17kube-controller-manager\x12\x06Update\x1a\x07apps/v1\"\x08\x08\x10\x002\x08Fie\
    ldsV1:\x85\x04\n\x82\x04\".\":{},\"f:deployment.kubernetes.io/revision\":{}}},\"f:status\":{\"f:availableReplicas\
    \":{\"type\\\":\\\"Available\\\"}\":{\".\":{},\"f:lastTransitionTime\":{},\"f:lastUpdateTitus\":{},\"f:type\":{}},\
    \"k:{\\\"type\\\":\\\"ProgressingstUpdateTitus\":{},\"f:type\":{}}},\"f:observedGeneration\":{},\"f:readyReplicas\
    \":{},\"f:replicas\":{},\"f:updatedReplicas\":{}}}B\x06status\x12\xe3\x03\x08\x03\x12M\n)\n\x1aapp.kubernetes.io/i\
    nstance\x12\x0b\n \n\x16app.kubernetes.io/name\x12\x06\x1a\xdd\x02\n]\n\x00\x12\x00\x1a\x00\"\x00*\x002\x008\x00B\
    \x00Z)\n\x1aapp.kubernetes.io/instance\x12\x0b\x12\xfb\x01\x12\xb5\x01\n\x06*\x002\x12\n\x04http\x10\x00\x18\x8d@\
    \"\x03TCP*\x00B5\n\x11\n\x06memory\x12\x07\n\x05512Mi\x12\x0d\n\x03cpu\x12\x06\n\x04600m\x12\x11\n\x06memory\x12\
    \x07\n\x05256Mij\x14/dev/termination-logr\x0cIfNotPresentsterFirstB\x00J\x00R\x00X\x00`\x00h\x00r\x00\x82\x01\x00\
    \x8a\x01\x00\x9a\x01\x11default-scheduler\xc2\x01\x00\"'\n\x0dRollingUpdate\x12\x16\n\x09\x08\x01\x10\x00\x1a\x032\
    5%\x12\x09\x08\x01\x10\x00\x1a\x0325%(\x000\n8\x00H\xd8\x04\x1a\xf1\x01\x08\x01\x10\x03\x18\x03 \x03(\x002e\n\x09A\
    vailable\x12\x04True\"\x18MinimumReplicasAvailable*$Deployment has minimum availability.2\x08\x08\x10\x002|\n\x0bP\
    rogressing\x12\x04True\"\x16NewReplicaSetAvailable*;ReplicaSet \"\" has successfully progressed.2\x08\x08\x10\x008\
    \x03\x1a\x00\"\x00k8s\x00\n\x15\n\x07apps/v1\x12\nReplicaSet\x12\xeb\x11\n\xe4\x0d\n\x11.\n)deployment.kubernetes.\
    io/desired-replicas\x12\x013b*\n%deployment.kubernetes.io/max-replicas\x12\x014evision\x12\x011jG\n\nDeployment\
    \x1a\x06*\x07apps/v10\x018\x01\x8a\x01\xfb\x08\x10\x002\x08FieldsV1:\xb8\x08\n\xb5\x08\".\":{},\"f:d-replicas\":{}\
    ,\"f:deployment.kubernetes.io/maxrnetes.io/revision\":{}\\\"}\":{}}},\"f:spec\":{\"f:replicas\":{},\"f:selector\":\
    {},\"f:template\":{\"f:metadata\":{-hash\":{}}\\\"}\":{\".\":{cy\":{},\"f:{}}},\"f:re\":{}}},\"f:Policy\":{}}},\"f\
    :dnsPolicyContext\":{}}}}}B\x00\x8a\x01\xce\x01\x10\x002\x08FieldsV1:\x85\x01\n\x82\x01{\"f:status\":{\"f:availabl\
    eReplicas\":{},\"f:fullyLabeledReplicas\":{plicas\":{}}}B\x06status\x12\xf5\x03\x08\x03\x12n\n)\n\x1aapp.kubernete\
    s.io/instance\x12\x0b\n\x1f\n\x11pod-template-hash\x12\n\x1a\xfe\x02\n~NotPresentsterFirstBheduler\xc2\x01\x00 \
    \x00\x1a\n\x08\x03\x10\x03\x18\x01 \x03(\x03\x1a\x00\"\x00k8s\x00\n\x0d\n\x02v1\x12\x07Service\x12\xd1\x05\n\x88\
    \x04\n\x06\x8a\x01\xea\x02\n\x04helm\x12\x06Update\x1a\x02v1\"\x08\x08\x10\x002\x08FieldsV1:\xbf\x02\n\xbc\x02{\"f\
    :metadata\":{o/name\":{}}},\"f:spec\":{\"f:internalTrafficPolicy\":{},\"f:ports\":{\".\":{},\"k:{\\\"port\\\":80,\
    \\\"protocol\\\":\\\"TCP\\\"}\":{\".\":{},\"f:name\":{},\"f:port\":{},\"f:protocol\":{},\"f:targetPort\":{}}},\"f:\
    selector\":{},\"f:Affinity\":{},\"f:type\":{}}}B\x00\x12\xbf\x01\n\x1b\n\x04http\x12\x03TCP\x18P\"\n\x08\x01\x10\
    \x00\x1a\x04http(\x00\x12)\n\x1aapp.kubernetes.io/instance\x12\x0b\x12 \n\x16app.kubernetes.io/name\x12\x06\"\x09C\
    lusterIP:\x04NoneB\x00R\x00Z\x00`\x00h\x00\x8a\x01\x0bSingleStack\x92\x01\x0b\x9a\x01\x04IPv4\xb2\x01\x07Cluster\
    \x1a\x02\n\x00\x1a\x00\"\x00k8s\x00\n$\n\x13discovery.k8s.io/v1\x12\x0dEndpointSlice\x12\x91\n\n\xff\x05\n\x0c-w4p\
    lp\x12\x072\x008\x07B\x08\x08ZI\n&endpointslice.kubernetes.io/managed-by\x12\x1fendpointslice-controller.k8s.ioZ$\
    \n\x1akubernetes.io/service-name\x12\x06j?\n\x07Service\x1a\x06*\x02v10\x018\x01\x8a\x01\xa2\x03\n\x17kube-control\
    ler-manager\x12\x06Update\x1a\x13discovery.k8s.io/v1\"\x08\x08\x10\x002\x08FieldsV1:\xd3\x02\n\xd0\x02{\"f:address\
    Type\":{},\"f:endpoints\":{},\"f:metadata\":{me\":{},\"f:endpointslice.kubernetes.io/managed-by\":{},\"f:kubernete\
    s.io/service-name\\\"}\":{}}},\"f:ports\":{}}B\x00\x12\xa5\x01\n\x0c\x12\x06\x08\x01\x10\x01\x18\x00\"W\n\x03Pod\
    \x12\x0b-4rbcf\"$*\x002\x00:\x002(.compute.internal:\n-hnqdt\"$*\x002\x00:\x002**\x002\x00:\x002)\x1a\x0e\n\x04htt\
    p\x12\x03TCP\x18\x8d@\"\x04IPv4\x1a\x00\"\x00docker.io/library/ registry.k8s.io/ ghcr.io/ quay.io/ gcr.io/ .dkr.ec\
    r. .amazonaws.com/ .azurecr.io/ app.kubernetes.io/component app.kubernetes.io/managed-by app.kubernetes.io/part-of\
    \x20app.kubernetes.io/version helm.sh/chart meta.helm.sh/release-name meta.helm.sh/release-namespace controller-re\
    vision-hash statefulset.kubernetes.io/pod-name batch.kubernetes.io/controller-uid batch.kubernetes.io/job-name nod\
    e-role.kubernetes.io/control-plane kubectl.kubernetes.io/last-applied-configuration kubectl-client-side-apply pers\
    istentVolumeClaim Successfully pulled image \" already present on machine Created container: Started container spe\
    c.containers{\"f:command\":{},\"f:envFrom\":{},\"f:initContainers\":{\"f:imagePullSecrets\":{\"f:nodeSelector\":{}\
    ,\"f:priorityClassName\":{},\"f:serviceAccount\":{},\"f:serviceAccountName\":{},\"f:tolerations\":{},\"f:hostPath\
    \":{\"f:secret\":{\"f:secretName\":{}\"f:subPath\":{}\"f:runAsGroup\":{},\"f:runAsUser\":{}\"f:startupProbe\":{\"f\
    :initContainerStatuses\":{},\"f:finalizers\":{\"f:data\":{\"f:observedGeneration\":{},{\"apiVersion\":\"/v1\",\"ki\
    nd\":\"\",\"metadata\":{\"annotations\":{\"creationTimestamp\":\"Z\",\"generation\":1,\"labels\":{\"managedFields\
    \":[{\"apiVersion\":\"\",\"fieldsType\":\"FieldsV1\",\"fieldsV1\":{\"manager\":\"\",\"operation\":\"Update\",\"sub\
    resource\":\"status\",\"time\":\"Z\"}],\"name\":\"\",\"namespace\":\"\",\"ownerReferences\":[{\"blockOwnerDeletion\
    \":true,\"controller\":true,\"uid\":\"\"},\"spec\":{\"status\":{\"conditions\":[{\"lastTransitionTime\":\"Z\",\"me\
    ssage\":\"\",\"observedGeneration\":,\"reason\":\"\",\"status\":\"True\",\"type\":\"Ready\"}]";
