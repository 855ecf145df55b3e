// Package kubernetes tests the Helm chart on a real Kubernetes. Run it with "make kubernetes".
//
// The script cluster.sh starts the control plane and three nodes in Linux namespaces, and runs the test next to them.
// The test installs the chart with the image of the release, and then does an operator's jobs with helm and kubectl
// while a producer writes with acks=all. After each job, package history checks that no acknowledged record was lost or
// duplicated. A planned operation must also cause no error other than a change of leader.
//
// This Kubernetes has no load balancers, no cert-manager and no Prometheus Operator. Package test/e2e/helm checks the
// objects for them by rendering the chart.
package kubernetes
