apiVersion: v2
name: sternpost
description: A durable key-value store that speaks the etcd v3 API, as one, three or five members
type: application
version: 0.10.0
# The default tag of the image: the version of etcd's API, then Sternpost's.
appVersion: 3.7.5-sternpost.0.10.0
kubeVersion: ">=1.25.0-0"
keywords: [etcd, key-value]
annotations:
  licenses: Apache-2.0
