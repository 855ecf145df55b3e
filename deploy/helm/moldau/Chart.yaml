apiVersion: v2
name: moldau
description: Apache Kafka, written in Go. The cluster restarts, scales and balances itself without an operator.
type: application
version: 0.4.0
appVersion: 0.4.0
# The pods take their node ID from the label apps.kubernetes.io/pod-index, which Kubernetes 1.28 added.
kubeVersion: ">=1.28.0-0"
keywords: [kafka, streaming, messaging]
