// Package helm checks the objects that the Helm chart renders, and the errors for invalid values. It needs helm, but no
// Kubernetes. Run it with "make helm-test". Package test/faults/kubernetes tests the chart on a real cluster.
package helm
