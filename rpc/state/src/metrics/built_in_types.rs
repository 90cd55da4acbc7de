//! The only parts of keys that may become labels: the folders of Kubernetes' own types.
//!
//! The list is fixed, because any client may put a token or a name below `/registry/`.

const REGISTRY: &str = "/registry/";

const FOLDERS: &str = "apiextensions.k8s.io/customresourcedefinitions apiregistration.k8s.io/apiservices \
    certificatesigningrequests clusterrolebindings clusterroles clustertrustbundles configmaps controllerrevisions \
    controllers cronjobs csidrivers csinodes csistoragecapacities daemonsets deployments deviceclasses endpointslices \
    events flowschemas horizontalpodautoscalers ingress ingressclasses ipaddresses jobs leasecandidates leases \
    limitranges masterleases minions mutatingadmissionpolicies mutatingadmissionpolicybindings \
    mutatingwebhookconfigurations namespaces networkpolicies peerserverleases persistentvolumeclaims persistentvolumes \
    poddisruptionbudgets pods podtemplates priorityclasses prioritylevelconfigurations ranges replicasets \
    resourceclaims resourceclaimtemplates resourcequotas resourceslices rolebindings roles runtimeclasses secrets \
    serviceaccounts servicecidrs services/endpoints services/specs statefulsets storageclasses \
    validatingadmissionpolicies validatingadmissionpolicybindings validatingwebhookconfigurations volumeattachments \
    volumeattributesclasses";

/// The folder of a key, such as `services/specs`, if the key is an object of a built-in type.
pub(super) fn folder_of(key: &[u8]) -> Option<&'static str> {
    let path = key.strip_prefix(REGISTRY.as_bytes())?;
    FOLDERS.split(' ').find(|folder| path.strip_prefix(folder.as_bytes()).is_some_and(|rest| rest.starts_with(b"/")))
}

/// True for the first two segments of such a key, as in `/registry/services/`.
pub(super) fn is_prefix(prefix: &str) -> bool {
    let Some(segment) = prefix.strip_prefix(REGISTRY).and_then(|rest| rest.strip_suffix('/')) else { return false };
    FOLDERS.split(' ').any(|folder| folder.split('/').next() == Some(segment))
}
